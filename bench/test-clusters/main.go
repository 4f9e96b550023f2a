// The benchmark of test clusters. README.md has its method.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	runtimelog "sigs.k8s.io/controller-runtime/pkg/log"
)

// figures holds the samples of each row, in the order in which the rows were first measured.
type figures struct {
	rows    []string
	samples map[string][]float64
}

func (figures *figures) add(row string, value float64) {
	if figures.samples[row] == nil {
		figures.rows = append(figures.rows, row)
	}
	figures.samples[row] = append(figures.samples[row], value)
}

func (figures *figures) time(row string, work func()) {
	began := time.Now()
	work()
	figures.add(row+", ms", time.Since(began).Seconds()*1000)
}

// summary returns the median of a row, and a cell that also has its range.
func (figures *figures) summary(row string) (float64, string) {
	sorted := slices.Sorted(slices.Values(figures.samples[row]))
	median := sorted[len(sorted)/2]
	return median, fmt.Sprintf("%.0f (%.0f to %.0f)", median, sorted[0], sorted[len(sorted)-1])
}

func check(err error) {
	if err != nil {
		// A panic runs the deferred calls, which stop the servers.
		log.Panic(err)
	}
}

func must[Value any](value Value, err error) Value {
	check(err)
	return value
}

func keelsonTest(binary string, arguments ...string) []byte {
	command := exec.Command(binary, append([]string{"test"}, arguments...)...)
	command.Stderr = os.Stderr
	return must(command.Output())
}

func main() {
	keelson := flag.String("keelson", "keelson", "Keelson's binary")
	etcd := flag.String("etcd", "", "the stock etcd")
	apiServer := flag.String("apiserver", "", "the stock kube-apiserver; without it, only Keelson is measured")
	floorServer := flag.String("floor", "", "the program in the directory floor")
	rounds := flag.Int("rounds", 5, "the number of rounds")
	flag.Parse()
	// Without a logger, controller-runtime prints a stack after 30 seconds.
	runtimelog.SetLogger(runtimelog.Log.WithSink(runtimelog.NullLogSink{}))

	ours := &figures{samples: map[string][]float64{}}
	stock := &figures{samples: map[string][]float64{}}
	floor := &figures{samples: map[string][]float64{}}
	assets := strings.TrimSpace(string(keelsonTest(*keelson, "envtest", "--dir", must(os.MkdirTemp("", "assets")))))
	for range *rounds {
		measureEnvtest(ours, filepath.Join(assets, "etcd"), filepath.Join(assets, "kube-apiserver"), flag.Args())
		if *apiServer != "" {
			measureEnvtest(stock, *etcd, *apiServer, flag.Args())
			measureEnvtest(floor, *floorServer, *floorServer, flag.Args())
		}
		measureOneCluster(ours, *keelson)
		measureManyClusters(ours, *keelson)
	}

	fmt.Printf("| median of %d rounds, and range | Keelson | stock | ratio | floor | its ratio |\n|---|---|---|---|---|---|\n", *rounds)
	for _, row := range ours.rows {
		ourMedian, ourCell := ours.summary(row)
		if stock.samples[row] == nil {
			fmt.Printf("| %s | %s | – | – | – | – |\n", row, ourCell)
			continue
		}
		stockMedian, stockCell := stock.summary(row)
		floorMedian, floorCell := floor.summary(row)
		fmt.Printf("| %s | %s | %s | %.1fx | %s | %.1fx |\n", row, ourCell, stockCell, stockMedian/ourMedian, floorCell, stockMedian/floorMedian)
	}
}
