package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"sync"
)

// serve listens on the ports in PROBE_PORTS. A port that ends in "s" speaks TLS.
func serve() {
	for port := range strings.FieldsSeq(os.Getenv("PROBE_PORTS")) {
		port, isTLS := strings.CutSuffix(port, "s")
		listener, err := net.Listen("tcp", ":"+port)
		if err != nil {
			fact("listen "+port, err)
			continue
		}
		config := &http.Server{Handler: http.HandlerFunc(respond), ErrorLog: log.New(io.Discard, "", 0), Protocols: new(http.Protocols)}
		config.Protocols.SetHTTP1(true)
		config.Protocols.SetUnencryptedHTTP2(true)
		if server := (&httptest.Server{Listener: listener, Config: config}); isTLS {
			server.StartTLS()
		} else {
			server.Start()
		}
	}
}

var seen sync.Map

// respond reports each distinct request once. The query chooses the response: status, location, body, hang, and
// unless=FILE, which fails while that file exists.
func respond(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	body, _ := io.ReadAll(r.Body)
	isGRPC := r.Header.Get("Content-Type") == "application/grpc"
	key, value := "request "+r.Method+" "+r.RequestURI, fmt.Sprint(r.Proto, " ", r.Host, " ", r.Header)
	if isGRPC {
		key, value = fmt.Sprintf("%s %x", key, body), "gRPC"
	}
	// Two probes may differ only in this, and either may come first.
	if cookie := r.Header.Get("Cookie"); cookie != "" {
		key += " " + cookie
	}
	if _, isOld := seen.LoadOrStore(key, nil); !isOld {
		fact(key, value)
	}
	if isGRPC {
		serving := byte(1)
		if strings.Contains(string(body), "down") {
			serving = 2
		}
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
		_, _ = w.Write([]byte{0, 0, 0, 0, 2, 8, serving})
		return
	}
	if query.Has("hang") {
		<-r.Context().Done()
	}
	if query.Has("location") {
		w.Header().Set("Location", query.Get("location"))
	}
	if _, err := os.Stat(query.Get("unless")); err == nil {
		w.WriteHeader(http.StatusServiceUnavailable)
	} else if status, err := strconv.Atoi(query.Get("status")); err == nil {
		w.WriteHeader(status)
	}
	_, _ = io.WriteString(w, query.Get("body"))
}
