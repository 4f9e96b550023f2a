// The benchmark's backend answers every request with 1 KiB.
package main

import (
	"bytes"
	"log"
	"net/http"
)

func main() {
	body := bytes.Repeat([]byte("x"), 1024)
	log.Fatal(http.ListenAndServe(":8080", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		w.Write(body)
	})))
}
