package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	// The unit of times in /proc.
	tick     = 10 * time.Millisecond
	patience = 20 * time.Minute
)

// serve answers each connection with the address that it reached.
func serve() {
	listener := must(net.Listen("tcp4", ":8080"))
	for {
		c := must(listener.Accept())
		io.WriteString(c, c.LocalAddr().String())
		c.Close()
	}
}

func request(to string, timeout time.Duration) (string, error) {
	c, err := net.DialTimeout("tcp4", to, timeout)
	if err != nil {
		return "", err
	}
	defer c.Close()
	// A reset frees the port at once.
	c.(*net.TCPConn).SetLinger(0)
	c.SetDeadline(time.Now().Add(5 * time.Second))
	answer, err := io.ReadAll(c)
	return string(answer), err
}

// await returns once Service n answers from an address with the prefix. Its pauses are 2% of the time so far.
func await(n int, prefix string) {
	for began := time.Now(); time.Since(began) < patience; {
		pause := 100*time.Microsecond + time.Since(began)/50
		if answer, _ := request(clusterIP(n)+":80", pause+time.Millisecond); strings.HasPrefix(answer, prefix) {
			return
		}
		// Go's own timers round up to a millisecond.
		length := syscall.NsecToTimespec(pause.Nanoseconds())
		syscall.Nanosleep(&length, nil)
	}
	log.Fatalf("Service %d does not answer from %s*", n, prefix)
}

// sum adds the words of a file at the given positions.
func sum(file string, positions ...int) (total int) {
	words := strings.Fields(string(must(os.ReadFile(file))))
	for _, at := range positions {
		total += must(strconv.Atoi(words[at]))
	}
	return total
}

func machineCPU() time.Duration { return tick * time.Duration(sum("/proc/stat", 1, 2, 3, 6, 7)) }

// processCPU includes the children that have ended.
func processCPU(pid int) time.Duration {
	return tick * time.Duration(sum(fmt.Sprintf("/proc/%d/stat", pid), 13, 14, 15, 16))
}

func residentBytes(pid int) int { return sum(fmt.Sprintf("/proc/%d/statm", pid), 1) * os.Getpagesize() }
