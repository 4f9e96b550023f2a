package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

const (
	nodeName = "node"
	// The bound of every wait.
	timeout = 4 * time.Minute
)

var ctx = context.Background()

// Node is the machine that this program runs on, and its cluster.
type Node struct {
	api     *client.CoreV1Client
	runtime cri.RuntimeServiceClient
	status  core.NodeStatus
	// Cases wait for these, so that none is refused because of another.
	millicores *semaphore.Weighted
	hostPorts  sync.Mutex
}

// await repeats an attempt until it succeeds.
func await(attempt func() error) {
	var last error
	if wait.PollUntilContextTimeout(ctx, time.Second/2, timeout, true, func(context.Context) (bool, error) {
		last = attempt()
		return last == nil, nil
	}) != nil {
		panic(last)
	}
}

func shell(script string) {
	if output, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		panic(fmt.Errorf("%s: %w: %s", script, err, output))
	}
}

// connect waits until the node is Ready, and gives it the preloaded images.
func connect(kubeconfig, socket string) *Node {
	config := must(clientcmd.BuildConfigFromFlags("", kubeconfig))
	config.QPS, config.Timeout, config.WarningHandler = -1, time.Minute, rest.NoWarnings{}
	channel := must(grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials())))
	n := &Node{api: client.NewForConfigOrDie(config), runtime: cri.NewRuntimeServiceClient(channel)}
	await(func() error {
		node, err := n.api.Nodes().Get(ctx, nodeName, meta.GetOptions{})
		if err == nil && len(node.Spec.Taints) > 0 {
			return fmt.Errorf("the node has the taints %v", node.Spec.Taints)
		}
		n.status = node.Status
		return err
	})
	for name := range preloaded {
		must(cri.NewImageServiceClient(channel).PullImage(ctx, &cri.PullImageRequest{Image: &cri.ImageSpec{Image: registryHost + "/" + name + ":1"}}))
	}
	n.millicores = semaphore.NewWeighted(n.status.Allocatable.Cpu().MilliValue())
	return n
}

// machine names what the facts that begin with "machine " depend on.
func (n *Node) machine() string {
	var controllers []string
	for _, entry := range must(os.ReadDir("/sys/fs/cgroup")) {
		controllers = append(controllers, entry.Name())
	}
	info, capacity := n.status.NodeInfo, n.status.Capacity
	return fmt.Sprintf("%s cores, %s, Linux %s, %s, cgroups %v", capacity.Cpu(), capacity.Memory(), strings.Split(info.KernelVersion, "-")[0],
		strings.Split(info.ContainerRuntimeVersion, "~")[0], controllers)
}

// reserve waits until the pod fits beside the others. It returns nil if the pod takes nothing from them.
func (n *Node) reserve(pod *core.Pod) (release func()) {
	millicores, hasPorts := int64(0), pod.Spec.HostNetwork
	for _, c := range containers(&pod.Spec) {
		request, isSet := c.Resources.Requests[core.ResourceCPU]
		if !isSet {
			request = *c.Resources.Limits.Cpu()
		}
		millicores += request.MilliValue()
		for _, port := range c.Ports {
			hasPorts = hasPorts || port.HostPort != 0
		}
	}
	if millicores == 0 && !hasPorts {
		return nil
	}
	millicores = min(millicores, n.status.Allocatable.Cpu().MilliValue())
	if hasPorts {
		n.hostPorts.Lock()
	}
	check(n.millicores.Acquire(ctx, millicores))
	return func() {
		n.millicores.Release(millicores)
		if hasPorts {
			n.hostPorts.Unlock()
		}
	}
}

// readySandbox returns the id of the pod's running sandbox, or "".
func (n *Node) readySandbox(pod *core.Pod) string {
	filter := &cri.PodSandboxFilter{State: &cri.PodSandboxStateValue{}, LabelSelector: map[string]string{"io.kubernetes.pod.uid": string(pod.UID)}}
	for _, sandbox := range must(n.runtime.ListPodSandbox(ctx, &cri.ListPodSandboxRequest{Filter: filter})).Items {
		return sandbox.Id
	}
	return ""
}

func containerID(status core.ContainerStatus) string {
	return filepath.Base(status.ContainerID)
}

// exec runs a script in the pod's first container, without the kubelet.
func (n *Node) exec(pod *core.Pod, script string) (string, error) {
	response, err := n.runtime.ExecSync(ctx, &cri.ExecSyncRequest{
		ContainerId: containerID(pod.Status.ContainerStatuses[0]), Cmd: []string{"/bin/sh", "-c", "exec 2>&1; " + script}, Timeout: 60,
	})
	return string(response.GetStdout()), err
}

func (n *Node) disturb(pod *core.Pod, call string) {
	container, sandbox := containerID(pod.Status.ContainerStatuses[0]), n.readySandbox(pod)
	switch call {
	case "stop-container":
		must(n.runtime.StopContainer(ctx, &cri.StopContainerRequest{ContainerId: container}))
	case "remove-container":
		must(n.runtime.RemoveContainer(ctx, &cri.RemoveContainerRequest{ContainerId: container}))
	case "stop-sandbox":
		must(n.runtime.StopPodSandbox(ctx, &cri.StopPodSandboxRequest{PodSandboxId: sandbox}))
	case "remove-sandbox":
		must(n.runtime.RemovePodSandbox(ctx, &cri.RemovePodSandboxRequest{PodSandboxId: sandbox}))
	default:
		panic("unknown call " + call)
	}
}
