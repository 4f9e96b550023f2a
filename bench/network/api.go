package main

import (
	"fmt"
	"net/http"
	"path"
	"strings"
)

// A collection of the mock API has fixed objects, and passes later events to its one watcher.
type collection struct {
	version, kind string
	objects       []string
	events        chan string
}

type api map[string]*collection

// address returns the nth address from 10.SECOND.0.0 on.
func address(second, n int) string {
	return fmt.Sprintf("10.%d.%d.%d", second+n>>16, n>>8&255, n&255)
}

func clusterIP(n int) string { return address(96, n) }

// Service 1 also has a node port.
func service(n int) string {
	kind, port := "ClusterIP", 0
	if n == 1 {
		kind, port = "NodePort", nodePort
	}
	return fmt.Sprintf(`"metadata":{"name":"s%d","namespace":"default","resourceVersion":"1"},`+
		`"spec":{"type":%q,"ports":[{"port":80,"protocol":"TCP","nodePort":%d}],`+
		`"clusterIP":%[4]q,"clusterIPs":[%[4]q],"ipFamilies":["IPv4"]}`, n, kind, port, clusterIP(n))
}

// slice gives Service n two endpoints from 10.SECOND.0.0 on.
func slice(n, second int) string {
	return fmt.Sprintf(`"metadata":{"name":"s%d","namespace":"default","labels":{"kubernetes.io/service-name":"s%[1]d"},`+
		`"resourceVersion":"%d"},"addressType":"IPv4","ports":[{"name":"","port":8080,"protocol":"TCP"}],`+
		`"endpoints":[{"addresses":[%q],"nodeName":"other"},{"addresses":[%q],"nodeName":"other"}]`,
		n, second, address(second, 2*n), address(second, 2*n+1))
}

func newAPI(count int) api {
	var services, slices []string
	for n := 1; n <= count; n++ {
		services, slices = append(services, service(n)), append(slices, slice(n, 128))
	}
	node := `"metadata":{"name":"node"},"status":{"addresses":[{"type":"InternalIP","address":"` + nodeIP + `"}]}`
	ranges := `"metadata":{"name":"kubernetes"},"spec":{"cidrs":["10.96.0.0/12"]}`
	return api{
		"services":       {"v1", "Service", services, make(chan string, 1)},
		"endpointslices": {"discovery.k8s.io/v1", "EndpointSlice", slices, make(chan string, 1)},
		"nodes":          {"v1", "Node", []string{node}, nil},
		"servicecidrs":   {"networking.k8s.io/v1", "ServiceCIDR", []string{ranges}, nil},
	}
}

func (c *collection) event(kind, fields string) string {
	return fmt.Sprintf(`{"type":%q,"object":{"apiVersion":%q,"kind":%q,%s}}`, kind, c.version, c.kind, fields)
}

func (c *collection) send(kind, fields string) { c.events <- c.event(kind, fields) }

func (a api) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := a[path.Base(r.URL.Path)]
	if c == nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if r.FormValue("watch") == "" {
		fmt.Fprintf(w, `{"apiVersion":%q,"kind":"%sList","metadata":{"resourceVersion":"1"},"items":[{%s}]}`,
			c.version, c.kind, strings.Join(c.objects, "},{"))
		return
	}
	if r.FormValue("sendInitialEvents") == "true" {
		for _, object := range c.objects {
			fmt.Fprintln(w, c.event("ADDED", object))
		}
		end := `"metadata":{"resourceVersion":"1","annotations":{"k8s.io/initial-events-end":"true"}}`
		fmt.Fprintln(w, c.event("BOOKMARK", end))
	}
	for {
		w.(http.Flusher).Flush()
		select {
		case event := <-c.events:
			fmt.Fprintln(w, event)
		case <-r.Context().Done():
			return
		}
	}
}
