// This program stands in for both of envtest's servers, and does no work: it parses no object and stores none.
// What envtest takes with it is the floor, which no server can get below.
package main

import (
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

const (
	definitionsGroup = "apiextensions.k8s.io"
	definitionsPath  = "/apis/" + definitionsGroup + "/v1/customresourcedefinitions"
)

type object = map[string]any

func writeJSON(response http.ResponseWriter, status int, body object) {
	response.Header().Set("Content-Type", "application/json")
	response.WriteHeader(status)
	if err := json.NewEncoder(response).Encode(body); err != nil {
		log.Print(err)
	}
}

func constant(body object) http.HandlerFunc {
	return func(response http.ResponseWriter, _ *http.Request) { writeJSON(response, http.StatusOK, body) }
}

func resourceList(groupVersion string, resources ...object) object {
	return object{"kind": "APIResourceList", "groupVersion": groupVersion, "resources": resources}
}

// definitions answers the requests with which envtest installs CRDs.
type definitions struct {
	mutex            sync.Mutex
	resourcesByGroup map[string][]object
}

// get takes the resource from the name, because envtest looks for each CRD before it creates it.
func (definitions *definitions) get(response http.ResponseWriter, request *http.Request) {
	plural, group, _ := strings.Cut(request.PathValue("name"), ".")
	definitions.mutex.Lock()
	defer definitions.mutex.Unlock()
	definitions.resourcesByGroup[group] = append(definitions.resourcesByGroup[group], object{"name": plural})
	writeJSON(response, http.StatusNotFound, object{"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "NotFound"})
}

func (definitions *definitions) discover(response http.ResponseWriter, request *http.Request) {
	group := request.PathValue("group")
	definitions.mutex.Lock()
	defer definitions.mutex.Unlock()
	writeJSON(response, http.StatusOK, resourceList(group+"/"+request.PathValue("version"), definitions.resourcesByGroup[group]...))
}

// echo responds to a creation with the object that was sent.
func echo(response http.ResponseWriter, request *http.Request) {
	body, err := io.ReadAll(request.Body)
	if err == nil {
		response.Header().Set("Content-Type", request.Header.Get("Content-Type"))
		response.WriteHeader(http.StatusCreated)
		_, err = response.Write(body)
	}
	if err != nil {
		log.Print(err)
	}
}

func apiServer() http.Handler {
	known := &definitions{resourcesByGroup: map[string][]object{
		definitionsGroup: {{"name": "customresourcedefinitions", "kind": "CustomResourceDefinition"}},
	}}
	version := object{"groupVersion": definitionsGroup + "/v1", "version": "v1"}
	routes := http.NewServeMux()
	routes.Handle("GET /healthz", constant(nil))
	routes.Handle("GET /api", constant(object{"kind": "APIVersions", "versions": []string{"v1"}}))
	routes.Handle("GET /api/v1", constant(resourceList("v1", object{"name": "namespaces", "kind": "Namespace"})))
	routes.Handle("GET /api/v1/namespaces/default", constant(object{"kind": "Namespace", "apiVersion": "v1"}))
	routes.Handle("GET /apis", constant(object{"kind": "APIGroupList", "groups": []object{{"name": definitionsGroup, "versions": []object{version}}}}))
	routes.HandleFunc("GET /apis/{group}/{version}", known.discover)
	routes.HandleFunc("GET "+definitionsPath+"/{name}", known.get)
	routes.HandleFunc("POST "+definitionsPath, echo)
	return routes
}

func main() {
	flags := map[string]string{}
	for _, argument := range os.Args[1:] {
		name, value, _ := strings.Cut(argument, "=")
		flags[name] = value
	}
	if _, isHelp := flags["--help"]; isHelp {
		return
	}
	if address, isEtcd := strings.CutPrefix(flags["--listen-client-urls"], "http://"); isEtcd {
		log.Fatal(http.ListenAndServe(address, constant(nil)))
	}
	address := net.JoinHostPort(flags["--bind-address"], flags["--secure-port"])
	keyPair := filepath.Join(flags["--cert-dir"], "apiserver")
	log.Fatal(http.ListenAndServeTLS(address, keyPair+".crt", keyPair+".key", apiServer()))
}
