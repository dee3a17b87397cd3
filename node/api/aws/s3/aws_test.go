package s3_test

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// The clients of AWS as Debian packages them, which is what CI installs.
const (
	awsPython = "/usr/bin/python3"
	awsCLI    = "/usr/bin/aws"
)

// run runs one of AWS's clients. The command check must succeed if it is installed.
func run(t *testing.T, check []string, command ...string) string {
	t.Helper()
	testenv.Program(t, check[0], check[1:]...)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	home := t.TempDir()
	cmd.Env = []string{
		"PATH=/usr/bin:/bin", "HOME=" + home, "LC_ALL=C.UTF-8", "AWS_EC2_METADATA_DISABLED=true", "AWS_PAGER=", "AWS_MAX_ATTEMPTS=1",
		"AWS_DEFAULT_REGION=eu-central-1", "AWS_CONFIG_FILE=" + filepath.Join(home, "none"), "AWS_SHARED_CREDENTIALS_FILE=" + filepath.Join(home, "none"),
		"AWS_ACCESS_KEY_ID=" + adminKey, "AWS_SECRET_ACCESS_KEY=" + adminKey,
	}
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v: %v\n%s\n%s", command, err, out.String(), errOut.String())
	}
	return out.String()
}

func TestIntegrationBoto3KeepsObjects(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := newServer(t)
	t.Log(run(t, []string{awsPython, "-c", "import boto3"}, awsPython, "-I", filepath.Join("testdata", "objects.py"), s.url, adminKey))
}

func TestIntegrationBoto3UsesFeatures(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	run(t, []string{awsPython, "-V"}, "env", "PYTHONPATH="+testenv.Dependency(t, "objects-python"),
		"AWS_DEFAULT_REGION=us-east-1", "AWS_ENDPOINT_URL="+newServer(t).url, awsPython, "-S", "testdata/features.py")
}

func TestIntegrationAWSCommandSyncsAFolder(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := newServer(t)
	aws := func(args ...string) string {
		t.Helper()
		return run(t, []string{awsCLI, "--version"}, append([]string{awsCLI, "--endpoint-url", s.url, "s3"}, args...)...)
	}
	from, to := t.TempDir(), t.TempDir()
	files := map[string][]byte{"a.txt": []byte("a"), "sub/b.bin": random(9 << 20), "sub/ü c": nil}
	for name, content := range files {
		path := filepath.Join(from, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	aws("mb", "s3://files")
	aws("sync", "--no-progress", from, "s3://files/x")
	aws("sync", "--no-progress", "s3://files/x", to)
	for name, want := range files {
		if got, err := os.ReadFile(filepath.Join(to, name)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s came back as %d bytes, %v", name, len(got), err)
		}
	}
	if out := aws("sync", from, "s3://files/x"); out != "" {
		t.Errorf("nothing changed, but: %s", out)
	}
	if out := aws("ls", "s3://files/x/"); !strings.Contains(out, "PRE sub/") || !strings.Contains(out, "a.txt") {
		t.Errorf("ls: %s", out)
	}
	aws("mv", "s3://files/x/sub/b.bin", "s3://files/moved") // asks for the tags
	aws("rb", "--force", "s3://files")
}
