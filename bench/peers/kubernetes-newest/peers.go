//go:build peers

// Package peers pins the API server and the scheduler of the newest Kubernetes version that Keelson speaks.
package peers

import (
	_ "k8s.io/kubernetes/cmd/kube-apiserver"
	_ "k8s.io/kubernetes/pkg/scheduler"
)
