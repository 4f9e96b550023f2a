// Command installers drives a cluster with the libraries that install and operate software on Kubernetes: an operator
// on controller-runtime, and the server-side apply engine of Flux. The module also pins Helm, as a tool.
//
// Usage: installers operator|flux, with KUBECONFIG set.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/go-logr/logr/funcr"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"
	ctrl "sigs.k8s.io/controller-runtime"
)

const (
	scenarioTimeout = 3 * time.Minute
	pollInterval    = 50 * time.Millisecond
)

var scenarios = map[string]func(context.Context, *rest.Config) error{"operator": operator, "flux": flux}

func main() {
	if len(os.Args) != 2 || scenarios[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: installers operator|flux")
		os.Exit(2)
	}
	ctrl.SetLogger(funcr.New(func(prefix, line string) { fmt.Fprintln(os.Stderr, prefix, line) }, funcr.Options{}))
	ctx, cancel := context.WithTimeout(context.Background(), scenarioTimeout)
	err := scenarios[os.Args[1]](ctx, ctrl.GetConfigOrDie())
	cancel()
	if err != nil {
		fmt.Fprintln(os.Stderr, "installers:", err)
		os.Exit(1)
	}
}

// step is one part of a scenario. It is repeated until it succeeds, since controllers act in their own time.
type step struct {
	name string
	try  func() error
}

func runSteps(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		var last error
		err := wait.PollUntilContextTimeout(ctx, pollInterval, time.Minute, true, func(context.Context) (bool, error) {
			last = s.try()
			return last == nil, nil
		})
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, last)
		}
	}
	return nil
}

func expect(got, want any) error {
	if fmt.Sprint(got) != fmt.Sprint(want) {
		return fmt.Errorf("got %v, want %v", got, want)
	}
	return nil
}
