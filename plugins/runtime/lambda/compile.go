package lambda

import (
	"embed"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// lateClients holds the clients that are written only when a package needs them.
//
//go:embed client/*.java client/*.cs client/*.rb
var lateClients embed.FS

// unpack writes the client files that match pattern and returns their paths.
func (p *program) unpack(pattern string) ([]string, error) {
	names, _ := fs.Glob(lateClients, "client/"+pattern) // The patterns are constants.
	for i, name := range names {
		text, _ := lateClients.ReadFile(name)
		names[i] = filepath.Join(p.scratch, filepath.Base(name))
		if err := os.WriteFile(names[i], text, 0o644); err != nil {
			return nil, fmt.Errorf("write client: %w", err)
		}
	}
	return names, nil
}

// compiled returns a directory that has the file product, which compiler makes from the
// client's sources. Preparation leaves it in the cache; an instance that starts without
// the cache compiles its own.
func (p *program) compiled(s *runtimesdk.Setup, product, sources string, compiler func(out string) ([]string, error)) (string, error) {
	out := p.scratch
	switch {
	case s.Preparing:
		out = s.Cache
	case s.Cache != "" && isFile(filepath.Join(s.Cache, product)):
		return s.Cache, nil
	}
	args, err := compiler(out)
	if err != nil {
		return "", err
	}
	files, err := p.unpack(sources)
	if err != nil {
		return "", err
	}
	cmd := exec.Command(args[0], append(args[1:], files...)...)
	cmd.Dir = p.scratch
	// The function's variables could hold options that do not suit the compiler.
	cmd.Env = []string{
		"HOME=" + p.scratch, "DOTNET_EnableDiagnostics=0", "DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1",
		"DOTNET_gcServer=0", "DOTNET_GCgen0size=400000", "DOTNET_TieredPGO=0",
	}
	if output, err := cmd.CombinedOutput(); err != nil {
		_ = os.Remove(filepath.Join(out, product)) // It may be incomplete.
		return "", fmt.Errorf("compile Covey's Lambda client with %s: %w\n%s", args[0], err, output)
	}
	return out, nil
}

// glob returns the sorted paths below dir that match pattern.
func glob(dir, pattern string) []string {
	names, _ := fs.Glob(os.DirFS(dir), pattern) // The patterns are constants.
	for i, name := range names {
		names[i] = filepath.Join(dir, name)
	}
	return names
}
