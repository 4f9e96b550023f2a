package main

import (
	"fmt"
	"os"
	"syscall"

	"sigs.k8s.io/controller-runtime/pkg/envtest"
)

// measureEnvtest times the calls that a suite makes, with these two binaries.
func measureEnvtest(figures *figures, etcd string, apiServer string, definitionFiles []string) {
	check(os.Setenv("TEST_ASSET_ETCD", etcd))
	check(os.Setenv("TEST_ASSET_KUBE_APISERVER", apiServer))
	environment := &envtest.Environment{}
	figures.time("envtest: start", func() { must(environment.Start()) })
	defer figures.time("envtest: stop", func() { check(environment.Stop()) })
	if len(definitionFiles) == 0 {
		return
	}

	// Parsing the files involves no server, so it has a row of its own.
	files := envtest.CRDInstallOptions{Paths: definitionFiles, ErrorIfPathMissing: true}
	figures.time("envtest: read the files of the CRDs", func() { check(envtest.ReadCRDFiles(&files)) })
	before := ownProcessorMilliseconds()
	figures.time(fmt.Sprintf("envtest: install %d CRDs", len(files.CRDs)), func() {
		must(envtest.InstallCRDs(environment.Config, envtest.CRDInstallOptions{CRDs: files.CRDs}))
	})
	figures.add("the client's own processor time for that, ms", ownProcessorMilliseconds()-before)
}

func ownProcessorMilliseconds() float64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e6
}
