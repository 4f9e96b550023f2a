package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/yaml"
)

// Where each kind of workload has its pod template.
var templatePaths = map[string]string{
	"Pod": "", "CronJob": "spec jobTemplate spec template", "Job": "spec template", "Deployment": "spec template",
	"StatefulSet": "spec template", "DaemonSet": "spec template", "ReplicaSet": "spec template", "ReplicationController": "spec template",
}

// The directories that a lab machine does not share with its host, and the root.
var labPath = regexp.MustCompile(`^/($|(etc|run|proc|sys|dev|var/(lib|log|run))(/|$))`)

// readTemplates makes a case of each workload in a directory of manifests, with the probe in place of its programs.
func readTemplates(directory string) (cases []*Case) {
	for _, path := range must(filepath.Glob(filepath.Join(directory, "*.yaml"))) {
		objects := readObjects(path)
		for _, workload := range objects {
			fields, isWorkload := templatePaths[workload.GetKind()]
			if !isWorkload {
				continue
			}
			raw, _, _ := unstructured.NestedMap(workload.Object, strings.Fields(fields)...)
			template := convert[core.PodTemplateSpec](raw)
			claims, _, _ := unstructured.NestedSlice(workload.Object, "spec", "volumeClaimTemplates")
			for _, claim := range convert[[]core.PersistentVolumeClaim](claims) {
				others := slices.DeleteFunc(template.Spec.Volumes, func(v core.Volume) bool { return v.Name == claim.Name })
				source := core.VolumeSource{PersistentVolumeClaim: &core.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name}}
				template.Spec.Volumes = append(others, core.Volume{Name: claim.Name, VolumeSource: source})
			}
			c := &Case{file: strings.TrimSuffix(filepath.Base(path), ".yaml"), name: fmt.Sprintf("%.50s-%d", workload.GetName(), len(cases))}
			c.Metadata, c.Spec = meta.ObjectMeta{Labels: template.Labels, Annotations: template.Annotations}, template.Spec
			c.provideSources(objects)
			c.provideStorage()
			for i, container := range containers(&c.Spec) {
				isSidecar := container.RestartPolicy != nil
				useProbe(container, &c.Spec, i < len(c.Spec.InitContainers) && !isSidecar)
			}
			c.C, c.Spec.Containers = c.Spec.Containers[0], c.Spec.Containers[1:]
			c.Until = "condition Ready = True"
			cases = append(cases, c)
		}
	}
	return cases
}

func readObjects(path string) (objects []unstructured.Unstructured) {
	decoder := yaml.NewYAMLToJSONDecoder(bytes.NewReader(must(os.ReadFile(path))))
	for {
		var document object
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			return objects
		}
		check(err)
		for _, item := range append(convert[[]object](document["items"]), document) {
			objects = append(objects, unstructured.Unstructured{Object: item})
		}
	}
}

// provideSources creates the ServiceAccount, ConfigMaps and Secrets that the pod names. One that the pod needs and the
// manifest lacks, because a program or the user creates it, is made up.
func (c *Case) provideSources(objects []unstructured.Unstructured) {
	sources := map[string]object{}
	provide := func(kind, name string, isOptional bool, needed []string) {
		if name == "" || name == "default" || name == "kube-root-ca.crt" {
			return
		}
		i := slices.IndexFunc(objects, func(o unstructured.Unstructured) bool { return o.GetKind() == kind && o.GetName() == name })
		if i >= 0 {
			sources[kind+name] = objects[i].DeepCopy().Object
		} else if isOptional {
			return
		} else {
			if sources[kind+name] == nil {
				sources[kind+name] = object{"kind": kind, "data": object{}}
			}
			for _, key := range needed {
				sources[kind+name]["data"].(object)[key] = "bWFkZSB1cA=="
			}
		}
		sources[kind+name]["metadata"] = object{"name": name}
	}
	var walk func(field string, value any)
	walk = func(field string, value any) {
		switch value := value.(type) {
		case []any:
			for _, item := range value {
				walk(field, item)
			}
		case object:
			kind := map[string]string{"configMap": "ConfigMap", "secret": "Secret"}[strings.TrimSuffix(strings.TrimSuffix(field, "Ref"), "Key")]
			if kind != "" {
				reference := convert[struct {
					Name, SecretName, Key string
					Optional              bool
					Items                 []core.KeyToPath
				}](value)
				needed := []string{cmp.Or(reference.Key, "key")}
				for _, item := range reference.Items {
					needed = append(needed, item.Key)
				}
				provide(kind, cmp.Or(reference.Name, reference.SecretName), reference.Optional, needed)
			}
			for field, child := range value {
				walk(field, child)
			}
		}
	}
	walk("", convert[any](c.Spec))
	provide("ServiceAccount", cmp.Or(c.Spec.ServiceAccountName, c.Spec.DeprecatedServiceAccount), false, nil)
	for _, key := range keys(sources) {
		c.Create = append(c.Create, sources[key])
	}
}

// provideStorage gives each claim a local volume, and keeps host paths inside the lab machine.
func (c *Case) provideStorage() {
	for i, volume := range c.Spec.Volumes {
		path := fmt.Sprint(hostRoot, c.namespace(), "/", i)
		c.Host += "mkdir " + path + "\n"
		if volume.HostPath != nil && !labPath.MatchString(volume.HostPath.Path) {
			volume.HostPath.Path = path
		}
		if claim := volume.PersistentVolumeClaim; claim != nil {
			var pair []object
			check(yaml.Unmarshal(fmt.Appendf(nil, `
- {kind: PersistentVolume, metadata: {name: %[1]s}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], local: {path: %[2]s},
   nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}}}
- {kind: PersistentVolumeClaim, metadata: {name: %[3]s},
   spec: {volumeName: %[1]s, storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}`,
				fmt.Sprint(c.namespace(), "-", i), path, claim.ClaimName), &pair))
			c.Create = append(c.Create, pair...)
		}
	}
}

// useProbe makes a container run the probe, which takes the command line as arguments and passes the container's probes.
func useProbe(c *core.Container, spec *core.PodSpec, ends bool) {
	c.Image, c.ImagePullPolicy = registryHost+"/numeric-user:1", core.PullIfNotPresent
	mode := "stay"
	if ends {
		mode = "once"
	}
	c.Command = append([]string{"/probe", mode, ""}, c.Command...)
	ports := map[string]string{}
	listen := func(port intstr.IntOrString, isTLS bool) {
		number := port.String()
		if i := slices.IndexFunc(c.Ports, func(p core.ContainerPort) bool { return p.Name == number }); i >= 0 {
			number = fmt.Sprint(c.Ports[i].ContainerPort)
		}
		if ports[number] += ""; isTLS {
			ports[number] = "s"
		}
	}
	handle := func(exec *core.ExecAction, http *core.HTTPGetAction) {
		if exec != nil {
			exec.Command = append([]string{"/probe", "true"}, exec.Command...)
		}
		if http != nil {
			listen(http.Port, http.Scheme == core.URISchemeHTTPS)
		}
	}
	for _, probe := range []*core.Probe{c.StartupProbe, c.ReadinessProbe, c.LivenessProbe} {
		if probe == nil {
			continue
		}
		// Each probe must run before the pod is judged, and not fail for a slow machine.
		probe.InitialDelaySeconds, probe.PeriodSeconds, probe.TimeoutSeconds = 4, 4, 30
		handle(probe.Exec, probe.HTTPGet)
		if probe.TCPSocket != nil {
			listen(probe.TCPSocket.Port, false)
		}
		if probe.GRPC != nil {
			listen(intstr.FromInt32(probe.GRPC.Port), false)
		}
	}
	if hooks := c.Lifecycle; hooks != nil {
		for _, hook := range []*core.LifecycleHandler{hooks.PostStart, hooks.PreStop} {
			if hook != nil {
				handle(hook.Exec, hook.HTTPGet)
			}
		}
	}
	var listed, hosts string
	for _, port := range keys(ports) {
		listed += port + ports[port] + " "
	}
	for _, mount := range c.VolumeMounts {
		if slices.ContainsFunc(spec.Volumes, func(v core.Volume) bool { return v.Name == mount.Name && v.HostPath != nil }) {
			hosts += filepath.Clean(mount.MountPath) + " "
		}
	}
	c.Env = append(c.Env, core.EnvVar{Name: "PROBE_PORTS", Value: listed}, core.EnvVar{Name: "PROBE_HOST", Value: hosts})
}
