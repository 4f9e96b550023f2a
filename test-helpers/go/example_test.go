package keelsontest_test

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/util/retry"

	"keelson.dev/keelsontest"
)

func TestAnUpdateSurvivesTwoConflicts(t *testing.T) {
	cluster := keelsontest.New(t, "--nodes=3")
	nodes := kubernetes.NewForConfigOrDie(cluster.Config).CoreV1().Nodes()
	must(t, cluster.Run("fault", "--verb=update", "--resource=nodes", "--answer=409", "--times=2"))

	attempts := 0
	must(t, retry.RetryOnConflict(retry.DefaultRetry, func() error {
		attempts++
		node, err := nodes.Get(t.Context(), "node-2", metav1.GetOptions{})
		if err != nil {
			return err
		}
		node.Spec.Unschedulable = true
		_, err = nodes.Update(t.Context(), node, metav1.UpdateOptions{})
		return err
	}))
	if attempts < 3 {
		t.Errorf("it took %d attempts", attempts)
	}
}

func TestAWatchSeesAResetAndThenExpires(t *testing.T) {
	cluster := keelsontest.New(t)
	secrets := kubernetes.NewForConfigOrDie(cluster.Config).CoreV1().Secrets("default")
	watcher, err := secrets.Watch(t.Context(), metav1.ListOptions{})
	must(t, err)
	defer watcher.Stop()

	_, err = secrets.Create(t.Context(), &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "password"}}, metav1.CreateOptions{})
	must(t, err)
	must(t, cluster.Reset("start"))
	for _, expected := range []watch.EventType{watch.Added, watch.Deleted} {
		if event := <-watcher.ResultChan(); event.Type != expected {
			t.Fatalf("got %v in place of %s", event, expected)
		}
	}

	must(t, cluster.Run("fault", "--verb=watch", "--answer=410", "--times=1"))
	if err := apierrors.FromObject((<-watcher.ResultChan()).Object); !apierrors.IsResourceExpired(err) {
		t.Errorf("the watch has ended with %v", err)
	}
}

func TestAFailedStartSaysWhy(t *testing.T) {
	if _, err := keelsontest.Start("--kubernetes=1.2"); err == nil || !strings.Contains(err.Error(), "use a version from") {
		t.Errorf("got %v", err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
