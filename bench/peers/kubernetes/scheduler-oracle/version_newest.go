//go:build newest

package main

import (
	backend "k8s.io/kubernetes/pkg/scheduler/backend/cache"
	run "k8s.io/kubernetes/pkg/scheduler/framework/runtime"
)

// withSnapshotForPreemption returns the option by which preemption gets the nodes in this version.
func withSnapshotForPreemption(snapshot *backend.Snapshot) run.Option {
	return run.WithMutableSnapshotLister(snapshot)
}
