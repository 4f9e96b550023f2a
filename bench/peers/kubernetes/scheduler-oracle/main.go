// Command scheduler-oracle says what kube-scheduler's plugins decide for one pod in a given cluster.
//
// It reads one case per line as JSON and writes one answer per line: a JSON list of facts, sorted. The cases come from
// scheduler/src/oracle, which computes the same facts with Keelson's plugins.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	fwk "k8s.io/kube-scheduler/framework"
	"k8s.io/kubernetes/pkg/scheduler/framework"
	"k8s.io/kubernetes/pkg/scheduler/metrics"
)

func main() {
	debug.SetGCPercent(800)
	metrics.Register()
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var c testCase
		err := in.Decode(&c)
		if err == io.EOF {
			return
		}
		check(err)
		ctx, cancel := context.WithCancel(context.Background())
		facts := newCluster(ctx, &c).decide(ctx)
		cancel()
		slices.Sort(facts)
		check(out.Encode(facts))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// decide filters every node, then scores those that fit, or else looks for victims.
func (c *cluster) decide(ctx context.Context) (facts []string) {
	diagnosis := framework.Diagnosis{NodeToStatus: framework.NewDefaultNodeToStatus()}
	subset, early, narrowing := c.plugins.RunPreFilterPlugins(ctx, c.state, c.Pod)
	if !early.IsSuccess() {
		diagnosis.PreFilterMsg = early.Message()
	}
	var feasible []fwk.NodeInfo
	for _, node := range must(c.snapshot.List()) {
		name, status := node.Node().Name, early
		switch {
		case !early.IsSuccess():
		case subset.AllNodes() || subset.NodeNames.Has(name):
			status = c.plugins.RunFilterPluginsWithNominatedPods(ctx, c.state, c.Pod, node)
		default:
			names := slices.Sorted(slices.Values(narrowing.UnsortedList()))
			status = fwk.NewStatus(fwk.UnschedulableAndUnresolvable, fmt.Sprint("node(s) didn't satisfy plugin(s) ", names))
		}
		if status.IsSuccess() {
			feasible = append(feasible, node)
			continue
		}
		if !status.IsRejected() {
			return []string{"error"}
		}
		diagnosis.NodeToStatus.Set(name, status)
		reasons := slices.Sorted(slices.Values(status.Reasons()))
		facts = append(facts, fmt.Sprintf("%s %s: %s", name, status.Code(), strings.Join(reasons, ", ")))
	}
	if len(feasible) > 0 {
		return append(facts, c.scores(ctx, feasible)...)
	}
	if victims := c.victims(ctx, diagnosis.NodeToStatus); victims != "" {
		return append(facts, victims)
	}
	_, status := c.plugins.RunPostFilterPlugins(ctx, c.state, c.Pod, diagnosis.NodeToStatus)
	diagnosis.PostFilterMsg = status.Message()
	failure := framework.FitError{Pod: c.Pod, NumAllNodes: len(c.Nodes), Diagnosis: diagnosis}
	return append(facts, failure.Error())
}

// scores lists each plugin's weighted score per node, except for zeros.
func (c *cluster) scores(ctx context.Context, feasible []fwk.NodeInfo) (facts []string) {
	check(c.plugins.RunPreScorePlugins(ctx, c.state, c.Pod, feasible).AsError())
	nodes, status := c.plugins.RunScorePlugins(ctx, c.state, c.Pod, feasible)
	check(status.AsError())
	for _, node := range nodes {
		for _, plugin := range node.Scores {
			if plugin.Score != 0 {
				facts = append(facts, fmt.Sprintf("%s %s=%d", node.Name, plugin.Name, plugin.Score))
			}
		}
	}
	return facts
}

// victims names the node and the pods that preemption picks; it is empty if there are none.
func (c *cluster) victims(ctx context.Context, statuses *framework.NodeToStatus) string {
	nodes := must(statuses.NodesForStatusCode(c.snapshot, fwk.Unschedulable))
	if may, _ := c.preemption.PodEligibleToPreemptOthers(ctx, c.Pod, nil); !may || len(nodes) == 0 {
		return ""
	}
	candidates, _, err := c.preemption.DryRunPreemption(ctx, c.state, c.Pod, nodes, c.PodDisruptionBudgets, 0, int32(len(nodes)))
	check(err)
	if len(candidates) == 0 {
		return ""
	}
	best := c.preemption.SelectCandidate(ctx, candidates)
	var names []string
	for _, pod := range best.Victims().Pods {
		names = append(names, pod.Name)
	}
	slices.Sort(names)
	return fmt.Sprintf("victims on %s: %s", best.Name(), strings.Join(names, " "))
}
