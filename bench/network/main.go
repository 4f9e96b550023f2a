// The benchmark of Services. `run` starts it in the client's network namespace.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"time"
)

const (
	nodeIP   = "192.0.2.1"
	nodePort = 30080
	// The client counts as a pod, so it is masqueraded only at the node port.
	config = `apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
hostnameOverride: node
clusterCIDR: 192.0.2.2/32
oomScoreAdj: 0
nftables: {minSyncPeriod: 1ms}
conntrack: {maxPerCore: 0}
`
	changesMax = 200
)

type figure struct {
	name  string
	value float64
}

type figures []figure

func (f *figures) add(name string, d time.Duration) {
	*f = append(*f, figure{name + ", ms", d.Seconds() * 1000})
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

func timed(work func()) time.Duration {
	began := time.Now()
	work()
	return time.Since(began)
}

func percentile(times []time.Duration, p int) time.Duration {
	slices.Sort(times)
	return times[len(times)*p/100]
}

// routeThrough sends all of the client's traffic to one of the two nodes.
func routeThrough(node string) {
	check(exec.Command("ip", "route", "replace", "default", "via", nodeIP, "dev", node, "onlink").Run())
}

// start runs a proxy. If that ends before stop is called, the benchmark fails with its log.
func start(node string, command []string, a api) (pid int, stop func()) {
	listener := must(net.Listen("tcp4", "192.0.2.2:0"))
	go http.Serve(listener, a)
	check(os.WriteFile("/run/proxy.yaml", []byte(config), 0o600))
	flags := []string{"--config=/run/proxy.yaml", "--master=http://" + listener.Addr().String()}
	proxy := exec.Command("ip", slices.Concat([]string{"netns", "exec", node}, command, flags)...)
	var output bytes.Buffer
	proxy.Stderr = &output
	check(proxy.Start())
	stopping, ended := make(chan bool, 1), make(chan bool)
	go func() {
		if err := proxy.Wait(); len(stopping) == 0 {
			log.Fatalf("%s ended: %v\n%s", command[0], err, &output)
		}
		close(ended)
	}()
	return proxy.Process.Pid, func() {
		stopping <- true
		check(proxy.Process.Kill())
		<-ended
	}
}

func (f *figures) changes(name string, pid int, phase time.Duration, change func(n int)) {
	var times []time.Duration
	cpu, began := processCPU(pid), time.Now()
	for n := 1; n <= changesMax && time.Since(began) < phase; n++ {
		took := timed(func() { change(n) })
		times = append(times, took)
		// The proxy finishes its work on this change before the next comes.
		time.Sleep(30*time.Millisecond + took/2)
	}
	log.Printf("%s: %d samples", name, len(times))
	f.add(name+", CPU", max(tick, processCPU(pid)-cpu)/time.Duration(len(times)))
	f.add(name+", median", percentile(times, 50))
	f.add(name+", 90th percentile", percentile(times, 90))
}

func measure(node string, services int, phase time.Duration, command ...string) (f figures) {
	log.Print("measuring ", command[0])
	routeThrough(node)
	a := newAPI(services)
	pid, stop := start(node, command, a)
	defer stop()
	f.add("start", timed(func() { await(services, "10.") }))
	// Once a first change has arrived, the CPU of the start has been accounted for.
	a["endpointslices"].send("MODIFIED", slice(services, 190))
	await(services, "10.19")
	f.changes("changed endpoints", pid, 2*phase, func(n int) {
		a["endpointslices"].send("MODIFIED", slice(n, 200))
		await(n, "10.20")
	})
	f.changes("new Service", pid, 2*phase, func(n int) {
		a["endpointslices"].send("ADDED", slice(services+n, 200))
		a["services"].send("ADDED", service(services+n))
		await(services+n, "10.20")
	})

	return append(f, figure{"resident memory, MB", float64(residentBytes(pid)) / 1e6})
}

func main() {
	keelson := flag.String("keelson", "", "the keelson program")
	stock := flag.String("stock", "", "the kube-proxy program")
	services := flag.Int("services", 10_000, "number of Services, from 202 to 100000")
	quick := flag.Bool("quick", false, "shorter phases")
	isServer := flag.Bool("serve", false, "be the endpoints")
	flag.Parse()
	if *isServer {
		serve()
	}
	if *keelson == "" || *services <= changesMax+1 || *services > 100_000 {
		flag.Usage()
		os.Exit(2)
	}
	phase := 10 * time.Second
	if *quick {
		phase = 2 * time.Second
	}
	ours, theirs := measure("ours", *services, phase, *keelson, "kube-proxy"), measure("stock", *services, phase, *stock)
	fmt.Printf("%s\n", must(exec.Command("nft", "--version").Output()))
	fmt.Printf("| %d Services | Keelson | kube-proxy | ratio |\n|---|---|---|---|\n", *services)
	for i, f := range ours {
		fmt.Printf("| %s | %.3f | %.3f | %.2f |\n", f.name, f.value, theirs[i].value, theirs[i].value/f.value)
	}
	compareRequests(*services, phase/10)
}
