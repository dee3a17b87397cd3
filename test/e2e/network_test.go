package e2e

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

// operator runs commands against a single node.
type operator struct {
	t   *testing.T
	dir string
}

// expect runs a command line. It must succeed or fail as told, and print want.
func (o operator) expect(succeed bool, want, format string, args ...any) string {
	o.t.Helper()
	out, err := covey(append(strings.Fields(fmt.Sprintf(format, args...)), "--data-dir", o.dir)...)
	if (err == nil) != succeed || !strings.Contains(fmt.Sprint(out, err), want) {
		o.t.Fatalf("covey %s: got %s, %v; want success %v and %q", fmt.Sprintf(format, args...), out, err, succeed, want)
	}
	return out
}

func (o operator) do(format string, args ...any) string {
	o.t.Helper()
	return o.expect(true, "", format, args...)
}

func (o operator) reaches(function, op, to string) {
	o.t.Helper()
	o.expect(true, "quail", `invoke %s -d {"op":%q,"to":%q}`, function, op, to)
}

func (o operator) refused(function, op, to, hint string) {
	o.t.Helper()
	o.expect(false, "", `invoke %s -d {"op":%q,"to":%q}`, function, op, to)
	o.expect(true, hint, "logs %s", function)
}

// shell runs a script with arguments. Files that it writes are safe from ETXTBSY.
func shell(t *testing.T, script string, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// launcher returns a program that runs covey through a prefix such as setpriv.
func launcher(t *testing.T, prefix string) string {
	path := filepath.Join(t.TempDir(), "covey")
	shell(t, `printf '#!/bin/sh\nexec %s "$@"\n' "$2" >"$1"; chmod +x "$1"`, path, prefix+" "+coveyBin)
	return path
}

func TestIntegrationOutboundNetwork(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	testenv.Program(t, "setpriv")
	modules, packages := testenv.Dependency(t, "node-drivers"), testenv.Dependency(t, "python-drivers")
	if os.Getenv(builtVariable) == "" { // outside the namespace, where Go can download the drivers
		if err := testenv.Build(filepath.Dir(coveyBin), "test/e2e/drivers"); err != nil {
			t.Fatal(err)
		}
	}
	world := testnet.Enter(t, builtVariable+"="+filepath.Dir(coveyBin))
	if world == nil {
		return
	}
	code := t.TempDir()
	shell(t, `cd testdata/network; cp -r python nodejs "$1"; cp -r "$2/node_modules" "$1/nodejs"
		cp "$3/drivers" "$1/go"; cp -r "$4"/* "$1/python"
		GOOS=wasip1 GOARCH=wasm go build -trimpath -ldflags='-s -w' -o "$1/fetch.wasm" ./wasm`, code, modules, filepath.Dir(coveyBin), packages)
	world.Postgres()
	world.Redis()
	world.SetDNS("db.internal", "A "+testnet.Private)
	world.SetDNS("api.example.com", "A "+testnet.Public, "AAAA "+testnet.Public6)
	l, err := tls.Listen("tcp", ":443", world.TLS("api.example.com"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Echo", r.Method+" "+r.Header.Get("Echo")+" "+string(body))
		fmt.Fprint(w, "quail")
	}))
	n := newNode(t, "node-1")
	n.api = ":7070"
	n.start("--init")
	const patient = " --set startTimeout=1m --timeout 1m"
	python := "testdata/network/python --runtime python" + patient
	operator{t, n.dir}.do("deploy wasm %s/fetch.wasm --set network=api.example.com --timeout 3m --no-check", code) // compiles meanwhile

	drivers := func(o operator, runtime string) {
		services := map[string]string{"postgres": "db.internal:5432", "redis": "127.0.0.1:6379", "https": "api.example.com:443"}
		deploy := fmt.Sprintf("deploy %s %s/%[1]s --runtime %[1]s", runtime, code) + patient
		o.do("app limits default --private-network db.internal:5432,localhost:6379")
		o.do("%s --set network=db.internal:5432,localhost:6379,*.example.com", deploy)
		for op, to := range services {
			o.reaches(runtime, op, to)
		}
		o.do("%s --set network=none", deploy)
		for op, to := range services {
			o.refused(runtime, op, to, "put this line in covey.yaml: network: ["+to+"]")
		}
		if runtime == "python" {
			o.reaches(runtime, "machine", "80")
			o.expect(true, "written to /dev/stdout", "logs python")
		}
	}
	for _, runtime := range []string{"go", "python", "nodejs"} {
		t.Run(runtime, func(t *testing.T) { drivers(operator{t, n.dir}, runtime) })
	}
	t.Run("ordinary user", func(t *testing.T) {
		n := newNode(t, "node-2")
		n.bin = launcher(t, "setpriv --reuid 4242 --regid 4242 --clear-groups --pdeathsig keep")
		shell(t, `install -d -o 4242 "$1"; chmod a+x "$1/.." "$1/../.." "$2"`, n.dir, filepath.Dir(coveyBin))
		n.start("--init")
		drivers(operator{t, n.dir}, "python")
	})
	t.Run("default", func(t *testing.T) { testDefaultNetwork(operator{t, n.dir}, python) })
	t.Run("rules", func(t *testing.T) { testNetworkRules(operator{t, n.dir}, python) })
	t.Run("cannot enforce", func(t *testing.T) { testWithoutEnforcement(t, python) })
	t.Run("run", func(t *testing.T) {
		o, run := operator{t, n.dir}, `run %s --once -d {"op":"connect","to":"localhost:5432"} %s`
		o.expect(true, "quail", run, python, "--set network=localhost:5432")
		o.expect(false, "network: [internet, 127.0.0.1:5432]", run, python, "")
	})
	t.Run("wasm", func(t *testing.T) {
		o := operator{t, n.dir}
		testenv.Within(t, 3*testenv.Timeout, "the module is compiled and reaches the server", func() error {
			_, err := covey("--data-dir", n.dir, "invoke", "wasm", "-d", `{"to":"api.example.com"}`)
			return err
		})
		o.reaches("wasm", "https", "api.example.com")
		o.refused("wasm", "https", "example.org", "network: [api.example.com, example.org:443]")
	})
}

func testDefaultNetwork(o operator, python string) {
	o.do("deploy plain %s", python)
	o.reaches("plain", "https", "api.example.com")
	// The test's server listens on all of these.
	for _, host := range strings.Fields(`169.254.169.254 0xa9fea9fe 2852039166 0251.0376.0251.0376 ::ffff:169.254.169.254
		::ffff:a09:807 10.9.2055 db.internal 127.1 127.9.9.9 0 :: localhost covey`) {
		o.expect(false, "ConnectionRefusedError", `invoke plain -d {"op":"connect","to":"%s:443"}`, host)
	}
	o.do("deploy foreign %s --env AWS_ENDPOINT_URL=", python) // other functions find the AWS APIs there
	o.refused("foreign", "connect", "api.example.com:7070", "the cluster's own ports")
	var usage wire.UsageReport
	if err := json.Unmarshal([]byte(o.do("app usage -o json")), &usage); err != nil {
		o.t.Fatal(err)
	}
	var in, out uint64
	for _, r := range usage.Rows {
		if r.Function == "plain" {
			in, out = in+r.NetworkBytesIn, out+r.NetworkBytesOut
		}
	}
	if in == 0 || out == 0 {
		o.t.Errorf("metered %d bytes in and %d out", in, out)
	}
}

func testNetworkRules(o operator, python string) {
	token := filepath.Join(o.t.TempDir(), "token")
	shell(o.t, `printf %s "$2" >"$1"`, token, o.do("token create --scope deploy"))
	deploy := "deploy shop/f " + python + " --max-instances 1 --token-file " + token + " --set network="
	o.expect(false, "an admin must", "%sdb.internal:6379", deploy)
	o.expect(false, "covey app limits shop --private-network 8.0.0.0/5", "deploy shop/f %s --set network=8.0.0.0/5", python) // as an admin
	o.do("app limits shop --private-network 10.0.0.1")
	o.do("%s8.0.0.0/5,db.example.com", deploy)
	o.do("function update shop/f --memory 300MiB") // an admin's change approves nothing
	o.refused("shop/f", "connect", testnet.Private+":6379", "an admin must")
	o.do("app limits shop --private-network 10.0.0.0/8")
	o.reaches("shop/f", "connect", testnet.Private+":6379")
	o.do("cluster network --max-network internet")
	defer o.do("cluster network --max-network=")
	o.expect(false, "ConnectionResetError", `invoke shop/f -d {"op":"read","to":""}`)
	o.refused("shop/f", "connect", testnet.Private+":6379", "outside the cluster's ceiling [internet]")
	o.expect(false, "ceiling", "%s10.0.0.1", deploy)
}

func testWithoutEnforcement(t *testing.T, python string) {
	n := newNode(t, "weak")
	n.bin = launcher(t, "setpriv --bounding-set -net_raw")
	n.start("--init", "--unrestricted-network=false")
	o := operator{t, n.dir}
	o.expect(false, "weak: it cannot enforce network rules", "status -o json")
	o.expect(false, "without --unrestricted-network", "deploy f %s", python)
	if !strings.Contains(string(tail(n.log, 1<<20)), "--unrestricted-network") {
		t.Error("the start-up messages do not name the flag")
	}
	n.stop()
	n.start()
	testenv.Eventually(t, "the node takes a default function", func() error {
		_, err := covey(strings.Fields("--data-dir " + n.dir + " deploy f " + python)...)
		if err == nil {
			_, err = covey("--data-dir", n.dir, "invoke", "f", "-d", `{"op":"machine","to":""}`)
		}
		return err
	})
	o.reaches("f", "connect", "db.internal:5432")
	o.expect(false, "cannot enforce", "deploy g %s --set network=none", python)
	o.do("cluster network --max-network internet")
	c := &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
	if _, err := c.once().Invoke(t.Context(), &client.Call{Function: "f"}); !strings.Contains(fmt.Sprint(err), "no live node may run it") {
		t.Errorf("a call under a new ceiling: %v", err)
	}
}
