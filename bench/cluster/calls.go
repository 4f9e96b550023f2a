package main

import (
	"context"
	"errors"
	"regexp"
	"strconv"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

var startCall = regexp.MustCompile(`kubelet_runtime_operations_duration_seconds_sum\{operation_type="(run_podsandbox|create_container|start_container)"\} (\S+)`)

// runtimeSeconds is how long the kubelet has waited so far for the runtime's calls that start a pod.
func runtimeSeconds(ctx context.Context, c kubernetes.Interface) (sum float64, err error) {
	nodes, err := c.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil || len(nodes.Items) == 0 {
		return 0, errors.Join(errors.New("no node is listed"), err)
	}
	page, err := c.CoreV1().RESTClient().Get().AbsPath("/api/v1/nodes", nodes.Items[0].Name, "proxy/metrics").DoRaw(ctx)
	for _, match := range startCall.FindAllSubmatch(page, -1) {
		seconds, err := strconv.ParseFloat(string(match[2]), 64)
		if err != nil {
			return 0, err
		}
		sum += seconds
	}
	return sum, err
}
