package main

import (
	"fmt"
	"slices"
	"time"
)

const rounds = 21

var measures = [...]string{"median", "99th percentile", "CPU"}

// requests returns the measures of one round, in microseconds.
func requests(to string, round time.Duration) (us [len(measures)]float64) {
	var times []time.Duration
	cpu := machineCPU()
	for began := time.Now(); time.Since(began) < round; {
		times = append(times, timed(func() { must(request(to, 5*time.Second)) }))
	}
	each := (machineCPU() - cpu) / time.Duration(len(times))
	for i, d := range []time.Duration{percentile(times, 50), percentile(times, 99), each} {
		us[i] = d.Seconds() * 1e6
	}
	return us
}

// compareRequests measures the rules that the two proxies have left in their nodes, in rounds that take turns.
func compareRequests(services int, round time.Duration) {
	ways := []struct {
		name, address       string
		ours, stock, ratios [len(measures)][]float64
	}{
		// Not a Service that was awaited: conntrack remembers the attempts from before its rules, and a connection that
		// reuses the port of one hangs.
		{name: "ClusterIP", address: clusterIP(services-1) + ":80"},
		{name: "NodePort", address: fmt.Sprint(nodeIP, ":", nodePort)},
		{name: "straight to the pod", address: "10.255.0.1:8080"},
	}
	nodes := []string{"ours", "stock"}
	for range rounds {
		for w := range ways {
			way, got := &ways[w], map[string][len(measures)]float64{}
			for _, node := range nodes {
				routeThrough(node)
				got[node] = requests(way.address, round)
			}
			for i := range measures {
				way.ours[i] = append(way.ours[i], got["ours"][i])
				way.stock[i] = append(way.stock[i], got["stock"][i])
				way.ratios[i] = append(way.ratios[i], got["stock"][i]/got["ours"][i])
			}
		}
		slices.Reverse(nodes)
	}
	quartile := func(values []float64, n int) float64 {
		slices.Sort(values)
		return values[len(values)*n/4]
	}
	fmt.Printf("\n| request, %d rounds, µs | Keelson | kube-proxy | ratio | its middle half |\n|---|---|---|---|---|\n", rounds)
	for _, way := range ways {
		for i, name := range measures {
			fmt.Printf("| %s, %s | %.1f | %.1f | %.2f | %.2f to %.2f |\n", way.name, name,
				quartile(way.ours[i], 2), quartile(way.stock[i], 2),
				quartile(way.ratios[i], 2), quartile(way.ratios[i], 1), quartile(way.ratios[i], 3))
		}
	}
}
