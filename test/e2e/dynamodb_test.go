package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// systemNode is the Node.js that functions see.
const systemNode = "/usr/bin/node"

// shopCluster has three voters. Its commands, functions and outside clients all use one that
// leads neither Raft group, and the app shop.
type shopCluster struct {
	operator
	follower *node
	// keyID and secretKey are an access key.
	keyID, secretKey string
}

func newShopCluster(t *testing.T) *shopCluster {
	t.Helper()
	c := newClusterWith(t, 3, func(i int) []string { return []string{"--node-label", fmt.Sprint("name=node-", i+1)} })
	c.awaitHealthy(3, formTime)
	status, err := c.status(c.nodes[0])
	check(t, err)
	follower := c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool {
		return !slices.ContainsFunc(status.Groups, func(g wire.GroupStatus) bool { return g.Leader == c.id(n) })
	})]
	s := &shopCluster{operator: operator{t, follower.dir}, follower: follower}
	s.keyID, s.secretKey = c.accessKey("--scope", "deploy", "--only-app", "shop")
	return s
}

// shopApp is a copy of a folder in testdata/dynamodb.
type shopApp struct {
	dir string
	// variables has the values for its covey.yaml.
	variables map[string]string
}

func newShopApp(t *testing.T, folder string) shopApp {
	t.Helper()
	testenv.Root(t) // for functions to see the packages
	testenv.Program(t, awsPython)
	app := shopApp{dir: t.TempDir(), variables: map[string]string{"PYTHON_PACKAGES": testenv.Dependency(t, "dynamodb-python")}}
	check(t, os.CopyFS(app.dir, os.DirFS(filepath.Join("testdata/dynamodb", folder))))
	return app
}

func (s *shopCluster) deploy(app shopApp) {
	s.t.Helper()
	app.variables["NODE"] = s.follower.name
	path := filepath.Join(app.dir, "covey.yaml")
	template, err := os.ReadFile(path)
	check(s.t, err)
	filled := os.Expand(string(template), func(name string) string { return app.variables[name] })
	check(s.t, os.WriteFile(path, []byte(filled), 0o600))
	s.do("deploy %s", app.dir)
}

// runOutside runs a program of the app with the access key. It must print "passed".
func (s *shopCluster) runOutside(t *testing.T, app shopApp, command ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*testenv.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir = app.dir
	cmd.Env = awsEnvironment(t, "PYTHONPATH="+app.variables["PYTHON_PACKAGES"], "NODE_PATH="+app.variables["NODE_MODULES"],
		"AWS_REGION=eu-central-1", "AWS_ENDPOINT_URL="+s.follower.url(), "AWS_ACCESS_KEY_ID="+s.keyID, "AWS_SECRET_ACCESS_KEY="+s.secretKey)
	if out, err := cmd.CombinedOutput(); err != nil || !slices.Contains(strings.Split(string(out), "\n"), "passed") {
		t.Errorf("%v: %v\n%s", command, err, out)
	}
}

// Each client runs the same code in a function with no settings, and outside with an access key.
func TestIntegrationDynamoDBClients(t *testing.T) {
	testenv.Slow(t)
	app := newShopApp(t, "clients")
	testenv.Program(t, systemNode)
	app.variables["NODE_MODULES"] = filepath.Join(testenv.Dependency(t, "dynamodb-node"), "node_modules")
	// The compiler runs before t.Parallel, so that it does not starve other tests' clusters.
	shell(t, `CGO_ENABLED=0 go build -C "$1/go" -trimpath -ldflags='-s -w' -o ../built/bootstrap`, app.dir)
	t.Parallel()
	s := newShopCluster(t)
	s.deploy(app)
	for function, command := range map[string][]string{
		"boto3":     {awsPython, "-S", "python/with_boto3.py"},
		"pynamodb":  {awsPython, "-S", "python/with_pynamodb.py"},
		"documents": {systemNode, "nodejs/documents.js"},
		"electrodb": {systemNode, "nodejs/electro.js"},
		"go":        {"built/bootstrap"},
	} {
		t.Run(function, func(t *testing.T) {
			operator{t, s.dir}.expect(true, `"passed"`, `invoke shop/%s -d {"name":"%[1]s"}`, function)
			s.runOutside(t, app, command...)
		})
	}
}

func TestIntegrationDynamoDBIdempotencyRunsEqualCallsOnce(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	app := newShopApp(t, "idempotency")
	s := newShopCluster(t)
	s.deploy(app)

	const call = `invoke shop/pay -d {"order":1}`
	outputs := make(chan string, 2) // one for each call
	var calls sync.WaitGroup
	defer calls.Wait()
	for range cap(outputs) {
		calls.Go(func() { outputs <- fmt.Sprint(covey(append(strings.Fields(call), "--data-dir", s.dir)...)) })
	}
	// The call that runs cannot end before its approval, so the two overlap.
	if out := <-outputs; !strings.Contains(out, "IdempotencyAlreadyInProgressError") {
		t.Errorf("the first call to end was not refused: %s", out)
	}
	s.do("queue send shop/approvals -d yes")
	if out := <-outputs; !strings.Contains(out, `"charge 1"`) {
		t.Errorf("the second call to end did not make the first charge: %s", out)
	}

	s.do("queue send shop/approvals -d yes")
	s.expect(true, `"charge 1"`, call)
	s.expect(true, `"charge 2"`, `invoke shop/pay -d {"order":2}`)
}

func TestIntegrationDynamoDBChangesReachPowertools(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	app := newShopApp(t, "changes")
	s := newShopCluster(t)
	s.deploy(app)
	s.runOutside(t, app, awsPython, "-S", "check.py")
}
