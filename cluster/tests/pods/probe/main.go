// The program in every test image. It prints what its container looks like from inside, and then does as told:
//
//	stay [SCRIPT]   run the script, then wait for SIGTERM (also for any other first argument, or none)
//	once [SCRIPT]   become the script
//	true            exit at once without a report
//	pause           wait for SIGTERM without a report
package main

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
)

// fact prints one line that the judge takes out of the log.
func fact(key string, value any) {
	fmt.Printf("fact %q %q\n", key, fmt.Sprint(value))
}

func main() {
	args := append(os.Args[1:len(os.Args):len(os.Args)], "", "")
	mode, script := args[0], args[1]
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, syscall.SIGTERM)
	switch mode {
	case "true":
		return
	case "pause":
	case "once":
		report()
		if script != "" {
			log.Fatal(syscall.Exec("/bin/sh", []string{"sh", "-c", script}, os.Environ()))
		}
		return
	default:
		serve()
		report()
		if mode == "stay" && script != "" {
			shell := exec.Command("/bin/sh", "-c", script)
			shell.Stdout, shell.Stderr = os.Stdout, os.Stdout
			if shell.Run() != nil {
				os.Exit(shell.ProcessState.ExitCode())
			}
		}
	}
	<-ended
}
