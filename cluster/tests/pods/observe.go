package main

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// observe returns what users, the containers and the runtime see of a pod.
func (n *Node) observe(pod *core.Pod, step Step) Observation {
	facts := Facts{}
	o := Observation{"pod": facts}
	status := pod.Status
	for _, c := range slices.Concat(status.InitContainerStatuses, status.ContainerStatuses, status.EphemeralContainerStatuses) {
		o["container "+c.Name] = n.observeContainer(pod, c)
		facts["containers"] += c.Name + " "
	}
	for _, c := range status.Conditions {
		facts["condition "+string(c.Type)] = strings.TrimSpace(fmt.Sprintln(c.Status, c.ObservedGeneration, c.Reason, c.Message))
	}
	status.Conditions, status.InitContainerStatuses, status.ContainerStatuses, status.EphemeralContainerStatuses = nil, nil, nil, nil
	facts.flatten("status", convert[any](status))
	if id := n.readySandbox(pod); id != "" {
		if sandbox, err := n.runtime.PodSandboxStatus(ctx, &cri.PodSandboxStatusRequest{PodSandboxId: id, Verbose: true}); err == nil {
			facts.addRuntimeInfo(sandbox.Info)
			facts.addCgroup(facts["cri.linux.cgroup_parent"])
		}
	}
	if step.Look != "" && len(pod.Status.ContainerStatuses) > 0 {
		facts["look"], _ = n.exec(pod, step.Look)
	}
	for _, query := range step.Logs {
		facts["logs?"+query] = n.logs(pod, "container=c&"+query)
	}
	normalizer := newNormalizer(pod, n.status)
	for subject, facts := range o {
		o[subject] = normalizer.facts(facts)
	}
	n.addEvents(o, pod, normalizer)
	return o
}

func (n *Node) observeContainer(pod *core.Pod, status core.ContainerStatus) Facts {
	facts := Facts{}
	facts.flatten("status", convert[any](status))
	// A pod whose pulls fail goes back and forth between two states. Its events have the messages.
	if reason := facts["status.state.waiting.reason"]; reason == "ErrImagePull" || reason == "ImagePullBackOff" {
		facts["status.state.waiting.reason"] = "ErrImagePull or ImagePullBackOff"
		delete(facts, "status.state.waiting.message")
		return facts
	}
	// The kubelet removes the containers of such a pod at a time of its choice.
	if pod.DeletionTimestamp != nil || pod.Status.Reason == "Evicted" {
		return facts
	}
	for line := range strings.Lines(n.logs(pod, "container="+status.Name)) {
		var key, value string
		if _, err := fmt.Sscanf(line, "fact %q %q", &key, &value); err == nil {
			facts[key] = value
		} else {
			facts["log"] += line
		}
	}
	if c, err := n.runtime.ContainerStatus(ctx, &cri.ContainerStatusRequest{ContainerId: containerID(status), Verbose: true}); err == nil {
		if cgroup := facts.addRuntimeInfo(c.Info); status.State.Running != nil {
			facts.addCgroup(cgroup)
		}
	}
	return facts
}

func (n *Node) logs(pod *core.Pod, query string) string {
	request := n.api.RESTClient().Get().Namespace(pod.Namespace).Resource("pods").Name(pod.Name).SubResource("log")
	for name, values := range must(url.ParseQuery(query)) {
		request.Param(name, values[0])
	}
	result := request.Do(ctx)
	text, err := result.Raw()
	if err != nil {
		return "error: " + result.Error().Error()
	}
	return string(text)
}

// Events that depend on timing.
var chanceEvent = regexp.MustCompile(`failed to sync \w+ cache|no relationship found between node| not registered$|combined from similar events`)

// addEvents adds the distinct messages for each reason. Counts depend on timing.
func (n *Node) addEvents(o Observation, pod *core.Pod, normalizer normalizer) {
	messages := map[[2]string][]string{}
	for _, event := range must(n.api.Events(pod.Namespace).List(ctx, meta.ListOptions{})).Items {
		if event.InvolvedObject.UID != pod.UID || event.Source.Component != "kubelet" || chanceEvent.MatchString(event.Message) {
			continue
		}
		subject := "pod"
		list, name, _ := strings.Cut(strings.TrimSuffix(event.InvolvedObject.FieldPath, "}"), "{")
		if o["container "+name] != nil {
			subject = "container " + name
		}
		key := [2]string{subject, strings.TrimSpace(fmt.Sprintln("event", event.Type, event.Reason, list))}
		messages[key] = append(messages[key], normalizer.value(event.Message))
	}
	for key, list := range messages {
		slices.Sort(list)
		o[key[0]][key[1]] = strings.Join(slices.Compact(list), " | ")
	}
}

// addRuntimeInfo adds the request with which the kubelet created a container or sandbox, and returns its cgroup.
func (f Facts) addRuntimeInfo(verbose map[string]string) string {
	var info struct {
		Config      object
		RuntimeSpec struct{ Linux struct{ CgroupsPath string } }
	}
	check(json.Unmarshal([]byte(verbose["info"]), &info))
	mounts, _ := info.Config["mounts"].([]any)
	for _, mount := range mounts {
		mount := mount.(object)
		key := fmt.Sprint("cri.mount ", mount["container_path"])
		delete(mount, "container_path")
		delete(mount, "host_path")
		f[key] = string(must(json.Marshal(mount)))
	}
	// The probe reports these as they take effect.
	for _, key := range []string{"mounts", "envs", "command", "args", "dns_config"} {
		delete(info.Config, key)
	}
	f.flatten("cri", info.Config)
	// Only the kubelet that wrote it can read it.
	delete(f, "cri.annotations.io.kubernetes.container.hash")
	return info.RuntimeSpec.Linux.CgroupsPath
}

// addCgroup adds the limits of a cgroup of either version.
func (f Facts) addCgroup(cgroup string) {
	for file := range strings.FieldsSeq(`cpu/cpu.shares cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us memory/memory.limit_in_bytes
		memory/memory.memsw.limit_in_bytes pids/pids.max hugetlb/hugetlb.2MB.limit_in_bytes
		cpu.weight cpu.max memory.max memory.swap.max memory.oom.group pids.max hugetlb.2MB.max`) {
		controller, name := filepath.Split(file)
		if value, err := os.ReadFile(filepath.Join("/sys/fs/cgroup", controller, cgroup, name)); err == nil {
			f["machine cgroup "+name] = strings.TrimSpace(string(value))
		}
	}
}

// flatten adds a fact for each scalar and list of a JSON value.
func (f Facts) flatten(path string, value any) {
	switch value := value.(type) {
	case nil:
	case object:
		for name, field := range value {
			f.flatten(path+"."+name, field)
		}
	case string:
		f[path] = value
	default:
		f[path] = string(must(json.Marshal(value)))
	}
}

// convert gives a value another type, by way of JSON.
func convert[T any](value any) (result T) {
	check(json.Unmarshal(must(json.Marshal(value)), &result))
	return result
}
