package main

import (
	"context"
	"fmt"
	"time"

	"github.com/fluxcd/cli-utils/pkg/kstatus/polling"
	"github.com/fluxcd/pkg/ssa"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// repository is what Flux keeps in force: a definition, an object of it, and a built-in object with many defaults.
func repository() []*unstructured.Unstructured {
	return []*unstructured.Unstructured{
		object(definition),
		greeting("v1", "spec: {to: world}"),
		object("{apiVersion: v1, kind: Service, metadata: {name: greeting, namespace: default}, spec: {ports: [{port: 80}]}}"),
	}
}

// flux reconciles three times. Flux finds drift by comparing the answer of a dry run with the stored object.
func flux(ctx context.Context, config *rest.Config) error {
	c, err := client.New(config, client.Options{})
	if err != nil {
		return err
	}
	poller := polling.NewStatusPoller(c, c.RESTMapper(), polling.Options{})
	manager := ssa.NewResourceManager(c, poller, ssa.Owner{Field: "flux", Group: "tests.keelson.dev"})
	reconcile := func(ofGreeting, ofOthers ssa.Action) error {
		options := ssa.DefaultApplyOptions()
		options.WaitInterval = pollInterval
		changes, err := manager.ApplyAllStaged(ctx, repository(), options)
		if err != nil {
			return err
		}
		return expect(changes.ToMap(), map[string]ssa.Action{
			"CustomResourceDefinition/greetings.tests.keelson.dev": ofOthers,
			"Service/default/greeting":                             ofOthers,
			"Greeting/default/greeting":                            ofGreeting,
		})
	}
	if err := reconcile(ssa.CreatedAction, ssa.CreatedAction); err != nil {
		return fmt.Errorf("first reconcile: %w", err)
	}
	if err := reconcile(ssa.UnchangedAction, ssa.UnchangedAction); err != nil {
		return fmt.Errorf("second reconcile: %w", err)
	}
	drift := client.RawPatch(types.MergePatchType, []byte(`{"spec":{"to":"nobody"}}`))
	if err := c.Patch(ctx, greeting("v1beta1", ""), drift); err != nil {
		return err
	}
	if err := reconcile(ssa.ConfiguredAction, ssa.UnchangedAction); err != nil {
		return fmt.Errorf("reconcile after drift: %w", err)
	}
	if err := hasField(ctx, c, greeting("v1", ""), "world", "spec", "to"); err != nil {
		return fmt.Errorf("drift is undone: %w", err)
	}
	if _, err := manager.DeleteAll(ctx, repository(), ssa.DefaultDeleteOptions()); err != nil {
		return err
	}
	return manager.WaitForTermination(repository(), ssa.WaitOptions{Interval: pollInterval, Timeout: time.Minute})
}
