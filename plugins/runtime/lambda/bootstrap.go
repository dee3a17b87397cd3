package lambda

import (
	"bytes"
	"debug/buildinfo"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

const (
	bash = "/bin/bash"
	// maxShebang is the kernel's limit on the first line of a script.
	maxShebang = 256
)

// findProgram returns the package's bootstrap, or else the Go program that the handler
// names, as it does for the go1.x runtime. It returns "" if there is neither.
func findProgram(s *runtimesdk.Setup) (string, error) {
	if path := findBootstrap(s.Code); path != "" {
		return path, nil
	}
	path := filepath.Join(s.Code, s.Handler)
	if !isFile(path) {
		return "", nil
	}
	if info, err := buildinfo.ReadFile(path); err == nil {
		return path, checkGoLibrary(info)
	}
	return "", nil
}

// checkGoLibrary refuses a program that lacks the Runtime API. It would wait for Lambda's
// retired RPC protocol until the start timeout.
func checkGoLibrary(info *debug.BuildInfo) error {
	const library, firstMinor = "github.com/aws/aws-lambda-go", 18
	for _, dep := range info.Deps {
		var minor int
		official := dep.Path == library && dep.Replace == nil
		if _, err := fmt.Sscanf(dep.Version, "v1.%d.", &minor); err == nil && official && minor < firstMinor {
			return invalidPackage("the program uses aws-lambda-go %s, which supports only the retired go1.x runtime: "+
				"run `go get %s@latest` and build it again", dep.Version, library)
		}
	}
	return nil
}

// shellArgs returns the arguments with which bash runs a script for /bin/sh, or nil for any
// other file. Lambda's /bin/sh is bash, and AWS's own tutorial relies on that.
func shellArgs(path string) []string {
	f, err := os.Open(path)
	if err != nil {
		return nil // starting it reports the error
	}
	defer f.Close()
	head := make([]byte, maxShebang)
	n, _ := f.Read(head)
	line, _, _ := bytes.Cut(head[:n], []byte("\n"))
	command, isScript := strings.CutPrefix(string(line), "#!")
	words := strings.Fields(strings.TrimPrefix(strings.TrimSpace(command), "/usr/bin/env "))
	wantsSh := isScript && len(words) > 0 && filepath.Base(words[0]) == "sh"
	if !wantsSh || !isFile(bash) {
		return nil
	}
	return slices.Concat([]string{"sh"}, words[1:], []string{path})
}
