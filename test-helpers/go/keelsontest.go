// Package keelsontest starts a Kubernetes cluster with simulated nodes for a test.
//
// It runs $KEELSON_BIN, or keelson on the PATH, and links no server.
package keelsontest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// Cluster is a running cluster. It stops at the latest when this process ends, even by a kill.
type Cluster struct {
	// Config is an administrator's configuration, without a client-side rate limit.
	Config *rest.Config
	// Kubeconfig is the path of the same configuration as a file.
	Kubeconfig string

	process *exec.Cmd
	input   io.Closer
}

// New starts a cluster with these flags of `keelson test up`, and stops it when the test ends.
func New(t testing.TB, flags ...string) *Cluster {
	t.Helper()
	cluster, err := Start(flags...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cluster.Stop(); err != nil {
			t.Error(err)
		}
	})
	return cluster
}

// Start starts a cluster that the caller stops, as in TestMain or a BeforeSuite.
func Start(flags ...string) (*Cluster, error) {
	process := command(append([]string{"up", "--attached", "--output=json"}, flags...))
	var messages bytes.Buffer
	process.Stderr = &messages
	input, err := process.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := process.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := process.Start(); err != nil {
		return nil, fmt.Errorf("%w; install keelson, or set KEELSON_BIN", err)
	}
	cluster := &Cluster{process: process, input: input}
	if err := json.NewDecoder(output).Decode(cluster); err != nil {
		err = cmp.Or(cluster.Stop(), err)
		return nil, fmt.Errorf("%s (%w)", bytes.TrimSpace(messages.Bytes()), err)
	}
	if cluster.Config, err = clientcmd.BuildConfigFromFlags("", cluster.Kubeconfig); err != nil {
		return nil, errors.Join(err, cluster.Stop())
	}
	cluster.Config.QPS = -1
	return cluster, nil
}

// Stop stops the cluster, and waits until its process has ended.
func (cluster *Cluster) Stop() error {
	if cluster.process.ProcessState != nil {
		return nil
	}
	return errors.Join(cluster.input.Close(), cluster.process.Wait())
}

// Save saves all objects under a name.
func (cluster *Cluster) Save(name string) error {
	return cluster.Run("save", name)
}

// Reset returns the cluster to a save. Every cluster has the save "start".
func (cluster *Cluster) Reset(name string) error {
	return cluster.Run("reset", name)
}

// Run runs a subcommand of `keelson test` on this cluster, such as Run("node", "off", "node-1").
func (cluster *Cluster) Run(arguments ...string) error {
	process := command(arguments)
	process.Env = append(os.Environ(), "KUBECONFIG="+cluster.Kubeconfig)
	if output, err := process.CombinedOutput(); err != nil {
		return fmt.Errorf("%s (%w)", bytes.TrimSpace(output), err)
	}
	return nil
}

func command(arguments []string) *exec.Cmd {
	return exec.Command(cmp.Or(os.Getenv("KEELSON_BIN"), "keelson"), append([]string{"test"}, arguments...)...)
}
