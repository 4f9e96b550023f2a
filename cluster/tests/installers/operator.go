package main

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	applycore "k8s.io/client-go/applyconfigurations/core/v1"
	applymeta "k8s.io/client-go/applyconfigurations/meta/v1"
	"k8s.io/client-go/rest"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

const finalizer = "tests.keelson.dev/farewell"

// greeter keeps a ConfigMap for each Greeting, by server-side apply.
type greeter struct{ client.Client }

func (r greeter) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	g := greeting("v1", "")
	if err := r.Get(ctx, request.NamespacedName, g); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if g.GetDeletionTimestamp() != nil {
		controllerutil.RemoveFinalizer(g, finalizer)
		return ctrl.Result{}, r.Update(ctx, g)
	}
	if controllerutil.AddFinalizer(g, finalizer) {
		return ctrl.Result{}, r.Update(ctx, g)
	}
	spec, _, err := unstructured.NestedStringMap(g.Object, "spec")
	if err != nil {
		return ctrl.Result{}, err
	}
	owner := applymeta.OwnerReference().
		WithAPIVersion(g.GetAPIVersion()).WithKind(g.GetKind()).WithName(g.GetName()).WithUID(g.GetUID()).
		WithController(true)
	wanted := applycore.ConfigMap(g.GetName(), g.GetNamespace()).
		WithOwnerReferences(owner).
		WithData(map[string]string{"text": spec["word"] + " " + spec["to"]})
	if err := r.Apply(ctx, wanted, client.FieldOwner("greeter"), client.ForceOwnership); err != nil {
		return ctrl.Result{}, err
	}
	status := greeting("v1", fmt.Sprintf("status: {observedGeneration: %d}", g.GetGeneration()))
	return ctrl.Result{}, r.Status().Apply(ctx, client.ApplyConfigurationFromUnstructured(status), client.FieldOwner("greeter"))
}

func runGreeter(ctx context.Context, config *rest.Config) error {
	manager, err := ctrl.NewManager(config, ctrl.Options{
		Metrics:        metrics.Options{BindAddress: "0"},
		Client:         client.Options{Cache: &client.CacheOptions{Unstructured: true}},
		LeaderElection: true, LeaderElectionID: "greeter", LeaderElectionNamespace: "default",
		LeaderElectionReleaseOnCancel: true,
	})
	if err != nil {
		return err
	}
	builder := ctrl.NewControllerManagedBy(manager).For(greeting("v1", "")).Owns(&corev1.ConfigMap{})
	if err := builder.Complete(greeter{manager.GetClient()}); err != nil {
		return err
	}
	return manager.Start(ctx)
}

// operator plays a user who writes v1beta1 while the operator works on v1.
func operator(ctx context.Context, config *rest.Config) error {
	c, err := client.New(config, client.Options{})
	if err != nil {
		return err
	}
	apply := func(o *unstructured.Unstructured) func() error {
		return func() error {
			return c.Apply(ctx, client.ApplyConfigurationFromUnstructured(o), client.FieldOwner("user"))
		}
	}
	configMap := object("{apiVersion: v1, kind: ConfigMap, metadata: {name: greeting, namespace: default}}")
	says := func(text string) func() error {
		return func() error { return hasField(ctx, c, configMap, text, "data", "text") }
	}
	err = runSteps(ctx,
		step{"define the kind", apply(object(definition))},
		step{"create a Greeting", apply(greeting("v1beta1", "spec: {to: world}"))})
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- runGreeter(running, config) }()
	err = runSteps(ctx,
		step{"the operator sees the default", says("hello world")},
		step{"change the Greeting", apply(greeting("v1beta1", "spec: {word: ahoy, to: crew}"))},
		step{"the operator follows", says("ahoy crew")},
		step{"only changes of the spec count as generations", func() error {
			return hasField(ctx, c, greeting("v1beta1", ""), 2, "status", "observedGeneration")
		}},
		step{"delete the ConfigMap", func() error { return c.Delete(ctx, configMap) }},
		step{"the operator restores it", says("ahoy crew")},
		step{"delete the Greeting", func() error { return c.Delete(ctx, greeting("v1beta1", "")) }},
		step{"the operator lets it go", func() error { return isGone(ctx, c, greeting("v1", "")) }},
		step{"its ConfigMap is collected", func() error { return isGone(ctx, c, configMap) }},
		step{"delete the definition", func() error { return c.Delete(ctx, object(definition)) }},
		step{"the definition goes", func() error { return isGone(ctx, c, object(definition)) }})
	stop()
	return errors.Join(err, <-ended)
}
