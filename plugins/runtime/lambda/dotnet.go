package lambda

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

const (
	dotnetClient = "CoveyLambda.dll"
	// minDotnet is the oldest release that runs our client.
	minDotnet = 6
	// dotnetOverhead is the memory that the runtime and this process need besides the heap.
	dotnetOverhead = 64 << 20
)

// dotnet configures p to run a class library (ASSEMBLY::TYPE::METHOD) with our client, or
// an executable (ASSEMBLY), which contains AWS's.
func (p *program) dotnet(s *runtimesdk.Setup) error {
	name, method, library := strings.Cut(p.handler, "::")
	name = assemblyName(s.Code, strings.TrimSuffix(strings.TrimSpace(name), ".dll"))
	assembly := filepath.Join(s.Code, name)
	if memory := int64(s.Memory); memory > 0 { // The runtime cannot see the instance's limit.
		p.env["DOTNET_GCHeapHardLimit"] = fmt.Sprintf("%x", min(max(memory-dotnetOverhead, memory/2), memory*90/100))
	}
	p.env["DOTNET_ROLL_FORWARD"] = "Major"
	p.env["DOTNET_EnableDiagnostics"] = "0"
	p.execution = cmp.Or(p.execution, string(dotnet))
	switch {
	case isFile(assembly + ".dll"):
	case !library && isFile(assembly): // compiled ahead of time
		return p.executable(s, assembly)
	default:
		return invalidPackage("the package has no %s.dll at its root: deploy the output of dotnet publish", filepath.Base(assembly))
	}
	path, err := interpreter("dotnet")
	if err == nil {
		p.path, err = filepath.EvalSymlinks(path)
	}
	if err != nil {
		return invalidPackage("this node has no .NET, which the package needs: install the SDK under /usr and link dotnet into /usr/local/bin")
	}
	if !library {
		p.args = []string{p.path, assembly + ".dll"}
		return nil
	}
	dir, err := p.compiled(s, dotnetClient, "*.cs", p.csharpCompiler)
	if err != nil {
		return err
	}
	// A class library has this file only if its project asks for it.
	config := assembly + ".runtimeconfig.json"
	if !isFile(config) {
		config = filepath.Join(p.scratch, "runtimeconfig.json")
		text := fmt.Appendf(nil, `{"runtimeOptions":{"framework":{"name":"Microsoft.NETCore.App","version":"%d.0.0"}}}`, minDotnet)
		if err := os.WriteFile(config, text, 0o644); err != nil {
			return fmt.Errorf("configure .NET: %w", err)
		}
		p.env["DOTNET_ROLL_FORWARD"] = "LatestMajor"
	}
	p.args = []string{p.path, "exec", "--runtimeconfig", config}
	if deps := assembly + ".deps.json"; isFile(deps) {
		p.args = append(p.args, "--depsfile", deps)
	}
	p.args = append(p.args, filepath.Join(dir, dotnetClient), name+"::"+method)
	return nil
}

// assemblyName returns an assembly's name as its file spells it, because .NET ignores the case of names.
func assemblyName(code, name string) string {
	if isFile(filepath.Join(code, name+".dll")) {
		return name
	}
	for _, file := range glob(code, "*.dll") {
		if spelled := strings.TrimSuffix(filepath.Base(file), ".dll"); strings.EqualFold(spelled, name) {
			return spelled
		}
	}
	return name
}

// csharpCompiler returns the command that compiles our client into out. It targets the
// node's oldest runtime, so that the result works with all of them.
func (p *program) csharpCompiler(out string) ([]string, error) {
	root := filepath.Dir(p.path)
	major := func(dir string) (n int) {
		_, _ = fmt.Sscanf(filepath.Base(dir), "%d", &n) // n stays 0 for other names
		return n
	}
	versions := func(pattern string) []string {
		all := slices.DeleteFunc(glob(root, pattern), func(dir string) bool { return major(dir) < minDotnet })
		return slices.SortedFunc(slices.Values(all), func(a, b string) int { return major(a) - major(b) })
	}
	sdks := versions("sdk/*")
	runtimes := versions("shared/Microsoft.NETCore.App/*")
	if len(sdks) == 0 || len(runtimes) == 0 {
		return nil, invalidPackage("%s has no .NET SDK to compile Covey's Lambda client: install the SDK on the nodes, "+
			"or deploy an executable assembly", root)
	}
	args := []string{
		p.path, filepath.Join(sdks[len(sdks)-1], "Roslyn/bincore/csc.dll"), "-nologo", "-noconfig", "-optimize",
		"-out:" + filepath.Join(out, dotnetClient),
	}
	for _, library := range glob(runtimes[0], "System.*.dll") {
		args = append(args, "-r:"+library)
	}
	return args, nil
}
