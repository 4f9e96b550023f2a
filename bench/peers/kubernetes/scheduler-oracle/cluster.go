package main

import (
	"context"
	"encoding/json"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	resource "k8s.io/api/resource/v1"
	storage "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/runtime"
	gates "k8s.io/apiserver/pkg/util/feature"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/cache"
	"k8s.io/dynamic-resource-allocation/resourceslice/tracker"
	"k8s.io/klog/v2"
	fwk "k8s.io/kube-scheduler/framework"
	"k8s.io/kubernetes/pkg/scheduler/apis/config"
	"k8s.io/kubernetes/pkg/scheduler/apis/config/scheme"
	backend "k8s.io/kubernetes/pkg/scheduler/backend/cache"
	"k8s.io/kubernetes/pkg/scheduler/framework"
	"k8s.io/kubernetes/pkg/scheduler/framework/plugins"
	"k8s.io/kubernetes/pkg/scheduler/framework/plugins/defaultpreemption"
	"k8s.io/kubernetes/pkg/scheduler/framework/plugins/dynamicresources"
	"k8s.io/kubernetes/pkg/scheduler/framework/plugins/feature"
	"k8s.io/kubernetes/pkg/scheduler/framework/plugins/nodevolumelimits"
	"k8s.io/kubernetes/pkg/scheduler/framework/preemption"
	run "k8s.io/kubernetes/pkg/scheduler/framework/runtime"
	"k8s.io/kubernetes/pkg/scheduler/util/assumecache"
)

// testCase is a KubeSchedulerConfiguration, a pending pod, and the objects of a cluster under their resources' names.
type testCase struct {
	Config                 json.RawMessage
	Pod                    *core.Pod
	Pods                   []*core.Pod
	Nominated              []*core.Pod
	Nodes                  []*core.Node
	Namespaces             []*core.Namespace
	Services               []*core.Service
	ReplicaSets            []*apps.ReplicaSet
	PodDisruptionBudgets   []*policy.PodDisruptionBudget
	PersistentVolumes      []*core.PersistentVolume
	PersistentVolumeClaims []*core.PersistentVolumeClaim
	StorageClasses         []*storage.StorageClass
	CSINodes               []*storage.CSINode
	CSIDrivers             []*storage.CSIDriver
	CSIStorageCapacities   []*storage.CSIStorageCapacity
	VolumeAttachments      []*storage.VolumeAttachment
	DeviceClasses          []*resource.DeviceClass
	ResourceSlices         []*resource.ResourceSlice
	ResourceClaims         []*resource.ResourceClaim
}

// cluster is upstream's framework over a case. No informer runs: their stores are filled by hand.
type cluster struct {
	*testCase
	fwk.PodNominator
	snapshot   *backend.Snapshot
	plugins    framework.Framework
	preemption *preemption.Evaluator
	state      fwk.CycleState
}

func (c *cluster) NominatedPodsForNode(node string) (pods []fwk.PodInfo) {
	for _, pod := range c.Nominated {
		if pod.Status.NominatedNodeName == node {
			pods = append(pods, must(framework.NewPodInfo(pod)))
		}
	}
	return pods
}

// AddEventHandler replays the ResourceClaims, which upstream learns from events only.
func (c *cluster) AddEventHandler(handler cache.ResourceEventHandler) (cache.ResourceEventHandlerRegistration, error) {
	for _, claim := range c.ResourceClaims {
		handler.OnAdd(claim, true)
	}
	return nil, nil
}

func fill[T any](source interface {
	Informer() cache.SharedIndexInformer
}, objects []T) {
	for _, object := range objects {
		check(source.Informer().GetStore().Add(object))
	}
}

func newCluster(ctx context.Context, t *testCase) *cluster {
	c := &cluster{testCase: t, snapshot: backend.NewSnapshot(t.Pods, t.Nodes), state: framework.NewCycleState()}
	client := &fake.Clientset{}
	all := informers.NewSharedInformerFactory(client, 0)
	claims := assumecache.NewAssumeCache(klog.Background(), c, "ResourceClaim", "", nil)
	devices := must(tracker.StartTracker(ctx, tracker.Options{SliceInformer: all.Resource().V1().ResourceSlices()}))
	settings := must(runtime.Decode(scheme.Codecs.UniversalDecoder(), t.Config)).(*config.KubeSchedulerConfiguration)
	c.plugins = must(run.NewFramework(ctx, plugins.NewInTreeRegistry(), &settings.Profiles[0],
		run.WithClientSet(client),
		run.WithInformerFactory(all),
		run.WithSnapshotSharedLister(c.snapshot),
		withSnapshotForPreemption(c.snapshot),
		run.WithPodNominator(c),
		run.WithParallelism(1),
		run.WithSharedDRAManager(dynamicresources.NewDRAManager(ctx, claims, devices, all)),
		run.WithSharedCSIManager(nodevolumelimits.NewCSIManager(all.Storage().V1().CSINodes().Lister())),
	))
	features := feature.NewSchedulerFeaturesFromGates(gates.DefaultFeatureGate)
	everyNode := &config.DefaultPreemptionArgs{MinCandidateNodesPercentage: 100}
	c.preemption = must(defaultpreemption.New(ctx, everyNode, c.plugins, features)).Evaluator

	fill(all.Core().V1().Pods(), []*core.Pod{t.Pod})
	fill(all.Core().V1().Namespaces(), t.Namespaces)
	fill(all.Core().V1().Services(), t.Services)
	fill(all.Apps().V1().ReplicaSets(), t.ReplicaSets)
	fill(all.Policy().V1().PodDisruptionBudgets(), t.PodDisruptionBudgets)
	fill(all.Core().V1().PersistentVolumes(), t.PersistentVolumes)
	fill(all.Core().V1().PersistentVolumeClaims(), t.PersistentVolumeClaims)
	fill(all.Storage().V1().StorageClasses(), t.StorageClasses)
	fill(all.Storage().V1().CSINodes(), t.CSINodes)
	fill(all.Storage().V1().CSIDrivers(), t.CSIDrivers)
	fill(all.Storage().V1().CSIStorageCapacities(), t.CSIStorageCapacities)
	fill(all.Storage().V1().VolumeAttachments(), t.VolumeAttachments)
	fill(all.Resource().V1().DeviceClasses(), t.DeviceClasses)
	if features.EnableDRAExtendedResource {
		resolver := c.plugins.SharedDRAManager().DeviceClassResolver().(interface{ OnAdd(any, bool) })
		for _, class := range t.DeviceClasses {
			resolver.OnAdd(class, true)
		}
	}
	fill(all.Resource().V1().ResourceSlices(), t.ResourceSlices)
	return c
}
