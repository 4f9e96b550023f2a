package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	watchtools "k8s.io/client-go/tools/watch"
)

const (
	clustersAtOnce = 50
	resetObjects   = 1000
	// A cluster finishes in this time what it does in the background after a start or a reset.
	settlingTime = time.Second
)

type cluster struct {
	Kubeconfig string
	Pid        int
}

func startCluster(keelson string, name string) cluster {
	var started cluster
	check(json.Unmarshal(keelsonTest(keelson, "up", "--name", name, "--nodes=3", "--output=json"), &started))
	return started
}

// megabytes returns a line of the process's smaps_rollup.
func (cluster cluster) megabytes(field string) float64 {
	_, rest, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", cluster.Pid)))), "\n"+field+":")
	return must(strconv.ParseFloat(strings.Fields(rest)[0], 64)) * 1024 / 1e6
}

func measureOneCluster(figures *figures, keelson string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	defer keelsonTest(keelson, "down", "--name=one")
	var started cluster
	figures.time("`test up` with three nodes", func() { started = startCluster(keelson, "one") })
	time.Sleep(settlingTime)
	figures.add("its resident memory, MB", started.megabytes("Rss"))

	config := must(clientcmd.BuildConfigFromFlags("", started.Kubeconfig))
	config.QPS = -1
	client := kubernetes.NewForConfigOrDie(config)
	measureNamespace(ctx, figures, client)

	configMaps := client.CoreV1().ConfigMaps("default")
	object := &corev1.ConfigMap{Data: map[string]string{"text": strings.Repeat("x", 1024)}}
	object.GenerateName = "object-"
	for range resetObjects {
		must(configMaps.Create(ctx, object, metav1.CreateOptions{}))
	}
	keelsonTest(keelson, "save", "--name=one", "full")
	reset := func(verb string, save string, expected int) {
		time.Sleep(settlingTime)
		figures.time(fmt.Sprintf("`test reset` %s %d objects", verb, resetObjects), func() { keelsonTest(keelson, "reset", "--name=one", save) })
		if count := len(must(configMaps.List(ctx, metav1.ListOptions{})).Items); count != expected {
			log.Panicf("the save %s has %d ConfigMaps", save, count)
		}
	}
	// Every namespace has one ConfigMap of its own.
	reset("deletes", "start", 1)
	reset("restores", "full", 1+resetObjects)
}

func measureNamespace(ctx context.Context, figures *figures, client *kubernetes.Clientset) {
	metadata := metav1.ObjectMeta{Name: "web", Labels: map[string]string{"app": "web"}}
	namespaces := client.CoreV1().Namespaces()
	must(namespaces.Create(ctx, &corev1.Namespace{ObjectMeta: metadata}, metav1.CreateOptions{}))
	replicas := int32(3)
	deployment := &appsv1.Deployment{ObjectMeta: metadata, Spec: appsv1.DeploymentSpec{
		Replicas: &replicas,
		Selector: &metav1.LabelSelector{MatchLabels: metadata.Labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metadata, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "web", Image: "web"}}}},
	}}
	deployments := client.AppsV1().Deployments(metadata.Name)
	figures.time("a Deployment of three pods becomes ready", func() {
		must(deployments.Create(ctx, deployment, metav1.CreateOptions{}))
		must(watchtools.UntilWithoutRetry(ctx, must(deployments.Watch(ctx, metav1.ListOptions{})), func(event watch.Event) (bool, error) {
			return event.Object.(*appsv1.Deployment).Status.ReadyReplicas == replicas, nil
		}))
	})
	watcher := must(namespaces.Watch(ctx, metav1.ListOptions{}))
	figures.time("its namespace is deleted", func() {
		check(namespaces.Delete(ctx, metadata.Name, metav1.DeleteOptions{}))
		must(watchtools.UntilWithoutRetry(ctx, watcher, func(event watch.Event) (bool, error) { return event.Type == watch.Deleted, nil }))
	})
}

func measureManyClusters(figures *figures, keelson string) {
	clusters := make([]cluster, clustersAtOnce)
	var starts sync.WaitGroup
	for index := range clusters {
		defer keelsonTest(keelson, "down", fmt.Sprint("--name=many-", index))
	}
	figures.time(fmt.Sprintf("%d clusters at once", clustersAtOnce), func() {
		for index := range clusters {
			starts.Go(func() { clusters[index] = startCluster(keelson, fmt.Sprint("many-", index)) })
		}
		starts.Wait()
	})
	time.Sleep(settlingTime)
	total := 0.0
	for _, started := range clusters {
		total += started.megabytes("Pss")
	}
	figures.add("their memory, with shared pages counted once, MB", total)
}
