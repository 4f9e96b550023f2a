//go:build peers

// Package peers pins the control plane of the newest Kubernetes version that Keelson speaks.
package peers

import (
	_ "k8s.io/kubernetes/cmd/kube-apiserver"
	_ "k8s.io/kubernetes/cmd/kube-controller-manager"
	_ "k8s.io/kubernetes/cmd/kube-scheduler"
	_ "k8s.io/kubernetes/pkg/scheduler"
)
