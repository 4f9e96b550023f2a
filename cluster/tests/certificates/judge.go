// The judge says what Go makes of each form of certificate, and plays the other side of TLS with each.
//
// Usage: judge DIRECTORY ADDRESS. It prints its verdicts, then answers each line of JSON with one, until its input ends.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

type verdict struct {
	Name   string `json:"name"`
	Server bool   `json:"server"`
	Client bool   `json:"client"`
}

type command struct {
	// "serve", "outcome", "proxy" or "call".
	Verb                         string
	Form, Method, URL, Body, SNI string
	Headers                      map[string]string
	Port                         int
}

var (
	pairs = map[string]*tls.Certificate{}
	// By port: "reached" once a marked request has arrived, else "refused" once a handshake has failed.
	outcomes sync.Map
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func judge(name string, pair *tls.Certificate, roots *x509.CertPool) verdict {
	between := x509.NewCertPool()
	for _, der := range pair.Certificate[1:] {
		between.AddCert(must(x509.ParseCertificate(der)))
	}
	passes := func(host string, usage x509.ExtKeyUsage) bool {
		_, err := pair.Leaf.Verify(x509.VerifyOptions{
			DNSName: host, Roots: roots, Intermediates: between, KeyUsages: []x509.ExtKeyUsage{usage},
		})
		return err == nil
	}
	return verdict{name, passes("127.0.0.1", x509.ExtKeyUsageServerAuth), passes("", x509.ExtKeyUsageClientAuth)}
}

func listen() (net.Listener, int) {
	listener := must(net.Listen("tcp", net.JoinHostPort(os.Args[2], "0")))
	return listener, listener.Addr().(*net.TCPAddr).Port
}

// refusals is the error log of the server on a port.
type refusals int

func (port refusals) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "TLS handshake error") {
		outcomes.LoadOrStore(int(port), "refused")
	}
	return len(line), nil
}

func serve(pair *tls.Certificate) int {
	listener, port := listen()
	var held atomic.Int32
	handle := func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case strings.HasPrefix(path, "/moved"):
			http.Redirect(w, r, "/marked", http.StatusTemporaryRedirect)
			return
		case strings.HasPrefix(path, "/held"):
			// No request is answered, and the third that waits counts.
			if held.Add(1) >= 3 {
				outcomes.Store(port, "reached")
			}
			io.Copy(io.Discard, r.Body)
			<-r.Context().Done()
			held.Add(-1)
		case strings.Contains(path, "marked") || strings.HasPrefix(path, "/etcdserverpb."):
			outcomes.Store(port, "reached")
		}
		if strings.HasSuffix(r.URL.Path, "/filter") {
			w.WriteHeader(http.StatusNotFound)
		}
		io.WriteString(w, "{}")
	}
	server := &http.Server{
		Handler:   http.HandlerFunc(handle),
		TLSConfig: &tls.Config{Certificates: []tls.Certificate{*pair}},
		ErrorLog:  log.New(refusals(port), "", 0),
	}
	go server.ServeTLS(listener, "", "")
	return port
}

// proxy tunnels to the port that a client names, on loopback whatever the host.
func proxy() int {
	listener, port := listen()
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		server, err := net.Dial("tcp", "127.0.0.1:"+r.URL.Port())
		if err != nil || r.Method != http.MethodConnect {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		outcomes.Store(port, "reached")
		client, _, _ := w.(http.Hijacker).Hijack()
		io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
		go io.Copy(server, client)
		io.Copy(client, server)
		client.Close()
		server.Close()
	}))
	return port
}

// call trusts any server. The status is 0 where there is no response.
func call(c command) map[string]any {
	config := &tls.Config{InsecureSkipVerify: true, ServerName: c.SNI}
	if pair := pairs[c.Form]; pair != nil {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return pair, nil }
	}
	request := must(http.NewRequest(c.Method, c.URL, strings.NewReader(c.Body)))
	request.Host = c.SNI
	for name, value := range c.Headers {
		request.Header.Set(name, value)
	}
	transport := &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}
	response, err := (&http.Client{Transport: transport, Timeout: time.Minute}).Do(request)
	if err != nil {
		return map[string]any{"status": 0, "body": err.Error(), "shown": ""}
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	shown := response.TLS.PeerCertificates[0].Subject.CommonName
	return map[string]any{"status": response.StatusCode, "body": string(body), "shown": shown}
}

func main() {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(filepath.Join(os.Args[1], "roots.crt"))))
	var verdicts []verdict
	for _, chain := range must(filepath.Glob(filepath.Join(os.Args[1], "*", "tls.crt"))) {
		name := filepath.Base(filepath.Dir(chain))
		pair := must(tls.LoadX509KeyPair(chain, strings.TrimSuffix(chain, "crt")+"key"))
		pairs[name] = &pair
		verdicts = append(verdicts, judge(name, &pair, roots))
	}
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for response := any(verdicts); out.Encode(response) == nil; {
		var c command
		if in.Decode(&c) != nil {
			return
		}
		switch c.Verb {
		case "serve":
			response = serve(pairs[c.Form])
		case "proxy":
			response = proxy()
		case "outcome":
			response, _ = outcomes.Load(c.Port)
		default:
			response = call(c)
		}
	}
}
