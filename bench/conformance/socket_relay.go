// This program joins each connection to a Unix socket with the next connection to a TCP port. Upstream's test driver
// for devices runs inside the suite, and reaches the kubelet through it and a forwarded port.
package main

import (
	"flag"
	"io"
	"log"
	"net"
	"os"
	"strings"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func copyAndClose(destination net.Conn, source net.Conn) {
	defer destination.Close()
	if _, err := io.Copy(destination, source); err != nil {
		log.Print(err)
	}
}

func main() {
	socket := flag.String("endpoint", "", "path of the Unix socket")
	address := flag.String("proxy-endpoint", "", "tcp://ADDRESS:PORT")
	flag.Int("v", 0, "the suite passes a verbosity; there is only one")
	flag.Parse()

	suite := must(net.Listen("tcp", strings.TrimPrefix(*address, "tcp://")))
	if err := os.Remove(*socket); err != nil && !os.IsNotExist(err) {
		log.Fatal(err)
	}
	kubelet := must(net.Listen("unix", *socket))
	for {
		client := must(kubelet.Accept())
		server := must(suite.Accept())
		go copyAndClose(client, server)
		go copyAndClose(server, client)
	}
}
