package e2e

import (
	"bufio"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/covey-dev/covey/test/testenv"
)

// TestIntegrationKilledMapLeavesOnlyWholeFiles sends SIGKILL to the command while it saves results with hostile and colliding names.
func TestIntegrationKilledMapLeavesOnlyWholeFiles(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "/usr/bin/python3")
	c := newCluster(t, 3)
	o := operator{t, c.nodes[0].dir}
	o.do("deploy files %s", folder(t, "main.py", `import io, tarfile
def handler(names, context):
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name in names:
            content = (" ".join(names) + "\n").encode() * 5000
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    context.set_content_type("application/vnd.covey.files+tar")
    return packed.getvalue()
`))
	hostile := []string{"../outside", "d/../../outside", "/outside", ".covey-map", ".git/config"}
	name := rapid.OneOf(rapid.SampledFrom(hostile), rapid.StringMatching(`(d/)?[e-h]`), rapid.StringMatching(`(d/)?[e-z]{3}`), rapid.StringMatching(`-[a-z]{3}`))
	inputs := rapid.SliceOfN(rapid.SliceOfNDistinct(name, 1, 3, rapid.ID), 30, 30)
	for seed := range testenv.Size(8, 200) {
		var lines strings.Builder
		writers := map[string][]string{} // the contents that inputs give each name
		var fit [][]string
		for _, names := range inputs.Example(seed) {
			fmt.Fprintf(&lines, "[\"%s\"]\n", strings.Join(names, `","`))
			if slices.ContainsFunc(names, func(name string) bool { return slices.Contains(hostile, name) }) {
				continue
			}
			fit = append(fit, names)
			for _, name := range names {
				writers["out/"+name] = append(writers["out/"+name], strings.Repeat(strings.Join(names, " ")+"\n", 5000))
			}
		}
		top := t.TempDir()
		saved := func() map[string]string {
			files := filesBelow(t, top)
			maps.DeleteFunc(files, func(name, _ string) bool { return strings.HasPrefix(name, "out/.covey-map") })
			return files
		}
		for _, killAfter := range []int{1 + seed%5, 3 + seed%7, -1} {
			cmd := exec.Command(coveyBin, "map", "files", "--out-dir", top+"/out", "--resume", fmt.Sprint("run", seed), "-j", "4", "-o", "json", "--data-dir", o.dir)
			cmd.Env = environment()
			cmd.Stdin = strings.NewReader(lines.String())
			stdout, err := cmd.StdoutPipe()
			check(t, err)
			check(t, startProcess(cmd))
			for n, reports := 1, bufio.NewScanner(stdout); reports.Scan(); n++ {
				if n == killAfter {
					_ = cmd.Process.Kill() // it may have ended
				}
			}
			_ = cmd.Wait() // some inputs always fail
			for name, content := range saved() {
				if !slices.Contains(writers[name], content) {
					t.Fatalf("seed %d: %q has %d bytes that no input has written there", seed, name, len(content))
				}
			}
		}
		want := map[string]string{}
		for _, names := range fit {
			if slices.ContainsFunc(names, func(name string) bool { return len(writers["out/"+name]) > 1 }) {
				continue
			}
			for _, name := range names {
				want["out/"+name] = writers["out/"+name][0]
			}
		}
		if got := saved(); !maps.Equal(got, want) {
			t.Fatalf("seed %d: the folder has %.20q, want %.20q", seed, got, want)
		}
	}
}
