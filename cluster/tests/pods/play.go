package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"

	core "k8s.io/api/core/v1"
	mapping "k8s.io/apimachinery/pkg/api/meta"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
)

// Outage is one stop of the kubelet, which all cases that ask for one share.
type Outage struct {
	arrived, acted sync.WaitGroup
	stop, start    func()
}

func newOutage(cases int, stop, start string) *Outage {
	o := &Outage{stop: sync.OnceFunc(func() { shell(stop) }), start: sync.OnceFunc(func() { shell(start) })}
	o.arrived.Add(cases)
	o.acted.Add(cases)
	return o
}

// during waits for the other cases, and acts while the kubelet is away.
func (o *Outage) during(act func()) {
	defer func() {
		o.acted.Done()
		o.acted.Wait()
		o.start()
	}()
	o.arrived.Done()
	o.arrived.Wait()
	o.stop()
	act()
}

// play runs a case. After each step, settle observes the pod until it has its result. The outage may be nil.
func (n *Node) play(c *Case, outage *Outage, settle func(index int, step Step, observe func() Observation)) {
	defer func() {
		// A case that fails early must not hold up the others.
		if outage != nil {
			outage.during(func() {})
		}
	}()
	pod, pods := c.pod(), n.api.Pods(c.namespace())
	release := n.reserve(pod)
	if release != nil {
		defer release()
	}
	n.createNamespace(c.namespace())
	for index, step := range append([]Step{c.Step}, c.Steps...) {
		n.change(c.namespace(), step)
		if index == 0 {
			pod = must(pods.Create(ctx, pod, meta.CreateOptions{}))
			defer n.end(pod, release != nil)
		}
		act := func() {
			if step.Exec != "" {
				must(n.exec(pod, step.Exec))
			}
			if step.Runtime != "" {
				n.disturb(pod, step.Runtime)
			}
		}
		if shared := outage; step.Restart {
			outage = nil
			shared.during(act)
		} else {
			act()
		}
		settle(index, step, func() Observation {
			pod = must(pods.Get(ctx, pod.Name, meta.GetOptions{}))
			return n.observe(pod, step)
		})
	}
}

func (n *Node) createNamespace(name string) {
	check(os.MkdirAll(hostRoot+name, 0o755))
	must(n.api.Namespaces().Create(ctx, &core.Namespace{ObjectMeta: meta.ObjectMeta{Name: name}}, meta.CreateOptions{}))
	for _, object := range []string{"serviceaccounts/default", "configmaps/kube-root-ca.crt"} {
		await(func() error { return n.api.RESTClient().Get().Namespace(name).Suffix(object).Do(ctx).Error() })
	}
}

// change does the actions of a step that need no container.
func (n *Node) change(namespace string, step Step) {
	api := n.api.RESTClient()
	if step.Host != "" {
		shell("cd " + hostRoot + namespace + "; " + step.Host)
	}
	for _, item := range step.Create {
		kind := convert[meta.TypeMeta](item)
		item["apiVersion"] = cmp.Or(kind.APIVersion, "v1")
		resource, _ := mapping.UnsafeGuessKindToResource(schema.GroupVersionKind{Kind: kind.Kind})
		request := api.Post().Resource(resource.Resource).Body(must(json.Marshal(item)))
		if strings.Contains(kind.APIVersion, "/") {
			request.AbsPath("/apis", kind.APIVersion)
		}
		isNamespaced := kind.Kind != "PersistentVolume" && kind.Kind != "RuntimeClass"
		check(request.NamespaceIfScoped(namespace, isNamespaced).SetHeader("Content-Type", "application/json").Do(ctx).Error())
		if kind.Kind == "PersistentVolumeClaim" {
			// The scheduler would wait for this.
			await(func() error {
				claim := convert[core.PersistentVolumeClaim](item)
				if must(n.api.PersistentVolumeClaims(namespace).Get(ctx, claim.Name, meta.GetOptions{})).Status.Phase != core.ClaimBound {
					return fmt.Errorf("the claim %s is not bound", claim.Name)
				}
				return nil
			})
		}
	}
	if step.Delete != "" {
		check(api.Delete().Namespace(namespace).Suffix(step.Delete).Do(ctx).Error())
	}
	for _, target := range keys(step.Patch) {
		check(api.Patch(types.StrategicMergePatchType).Namespace(namespace).Suffix(target).Body(must(json.Marshal(step.Patch[target]))).Do(ctx).Error())
	}
}

// end deletes a pod. If it holds something that others wait for, end returns when the kubelet has finished with it.
func (n *Node) end(pod *core.Pod, isAwaited bool) {
	pods := n.api.Pods(pod.Namespace)
	check(pods.Delete(ctx, pod.Name, *meta.NewDeleteOptions(1)))
	must(pods.Patch(ctx, pod.Name, types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`), meta.PatchOptions{}))
	await(func() error {
		if isAwaited && len(must(pods.List(ctx, meta.ListOptions{})).Items) > 0 {
			return fmt.Errorf("the pod does not end")
		}
		return nil
	})
}
