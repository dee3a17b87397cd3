package e2e

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/auth/sigv4/sigv4test"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// A deploy token repeats each operation that writes until a limit refuses it. Meanwhile the node,
// which has 512 MiB, serves another app.
func TestIntegrationEndlessWrites(t *testing.T) {
	testenv.Slow(t)
	c := smallNode(t)
	newWriter(t, c, "probe", "").checkOperations()
	repeatEach(t, c, wire.Limits{MaxStateBytes: 256 << 10, MaxStorageBytes: 2 << 20}, 1000)
}

func TestSoakEndlessWrites(t *testing.T) {
	testenv.Slow(t)
	c := smallNode(t)
	repeatEach(t, c, wire.Limits{MaxStorageBytes: 64 << 20}, 50_000) // the default depends on the disk
	t.Run("new apps", func(t *testing.T) {
		secret := write{"PUT ~/secrets/{secret}", "/v1/apps/a$N/secrets/s", `{"value":"$LONG"}`, "", "all apps"}
		newWriter(t, c, "any", "").repeat(secret, 50_000)
	})
	c.nodes[0].kill()
	startSmall(c)
}

func smallNode(t *testing.T) *cluster {
	testenv.Root(t)
	n := newNode(t, "node-1")
	n.bin, _ = n.limitMemory(512 << 20)
	t.Cleanup(func() { // before its cgroup is removed
		if n.running() != nil {
			n.kill()
		}
	})
	n.start("--init")
	c := &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
	deployNeighbors(c)
	n.kill()
	startSmall(c)
	return c
}

func startSmall(c *cluster) {
	c.nodes[0].start("--node-memory", "0") // undoes the harness's setting
	for _, op := range modestWork(c.t.Context(), c.once()) {
		testenv.Poll(c.t, op)
	}
}

// repeatEach gives each write an app of its own, and expects a refusal within so many requests.
func repeatEach(t *testing.T, c *cluster, limits wire.Limits, most int64) {
	admin := c.client()
	for i, w := range slices.Concat(definitionWrites(), dataWrites()) {
		t.Run(strings.ReplaceAll(w.operation, "/", " "), func(t *testing.T) {
			app := fmt.Sprint("app", i)
			caller := newWriter(t, c, app, app)
			caller.prepare()
			if err := admin.PutLimits(t.Context(), app, limits, 0); err != nil {
				t.Fatal(err)
			}
			caller.repeat(w, most)
			caller.token = c.token
			caller.must("DELETE", "~?executions=true", "")
		})
	}
}

// writer calls the API with a deploy token, and AWS's services with an access key of that scope.
type writer struct {
	t            *testing.T
	c            *cluster
	app, token   string
	key          sigv4test.Signer
	code, upload string
}

func newWriter(t *testing.T, c *cluster, app, confinedTo string) *writer {
	request := wire.TokenRequest{Description: "test", App: confinedTo, Scopes: []string{"deploy"}}
	token, err := c.client().CreateToken(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	request.Kind = wire.KindAWSKey
	key, err := c.client().CreateToken(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	return &writer{t: t, c: c, app: app, token: token.Secret, key: sigv4test.Signer{ID: key.ID, Secret: key.Secret, Hash: "body"}}
}

// must returns the response to a request that has to succeed.
func (w *writer) must(operation, path, body string) (text string) {
	var status int
	testenv.Until(w.t, "the node is available", func() bool {
		status, text = w.send(write{operation: operation, path: path, body: body}, 0)
		return status != http.StatusServiceUnavailable
	})
	if status/100 != 2 {
		w.t.Fatalf("%s %s: %d %s", operation, path, status, text)
	}
	return text
}

// prepare creates what the writes refer to. The functions cannot start, so their events pile up.
func (w *writer) prepare() {
	w.code = submatch(`"digest":\s*"(.*?)"`, w.must("POST", "/v1/code", "no program"))
	w.must("PUT", "~/functions/durable", `{"durable":true,`+functionJSON+`}`)
	for range 2 {
		w.must("PUT", "~/functions/f", "{"+functionJSON+"}")
	}
	for _, kind := range []string{"queue", "table", "bucket", "topic", "bus", "stream"} {
		w.must("PUT", "~/sources/"+kind+"/data", "{}")
	}
	w.must("PUT", "~/sources/table/typed", `{"key":["id"]}`)
	for _, kind := range []string{"topic", "bus", "stream"} {
		w.must("PUT", "~/triggers/"+kind, `{"function":"f","`+kind+`":"data"}`)
	}
	w.must("POST", "~/sources/stream/data/events", "$LONG")
	w.must("s3", "PUT /data/first", "$HUGE")
	w.upload = submatch("<UploadId>(.*)</UploadId>", w.must("s3", "POST /data/parts?uploads=", ""))
}

func submatch(pattern, text string) string {
	if m := regexp.MustCompile(pattern).FindStringSubmatch(text); m != nil {
		return m[1]
	}
	return ""
}

// repeat sends a write from several goroutines until it is refused, while the other app works.
func (w *writer) repeat(op write, most int64) {
	t := w.t
	if op.endsAt == never {
		most /= 50
	}
	ctx, stop := context.WithCancel(t.Context())
	var neighbor, writers sync.WaitGroup
	for _, work := range modestWork(t.Context(), testenv.Size(w.c.client, w.c.once)()) { // only a soak run has the machine to itself
		neighbor.Go(func() {
			for again := true; again; again = backoff.Sleep(ctx, 50*time.Millisecond) {
				if err := work(); err != nil {
					t.Errorf("the other app: %v", err)
					return
				}
			}
		})
	}
	var sent, accepted, refused atomic.Int64
	var failure atomic.Value
	for range 4 {
		writers.Go(func() {
			for n := sent.Add(1); n <= most && refused.Load() == 0 && !t.Failed(); n = sent.Add(1) {
				switch status, text := w.send(op, n); {
				case op.endsAt != never && strings.Contains(text, op.endsAt): // a batch has status 200
					refused.Add(1)
				case status/100 == 2:
					accepted.Add(1)
				default:
					failure.Store(fmt.Sprintf("%d %.300s", status, text))
				}
			}
		})
	}
	writers.Wait()
	stop()
	neighbor.Wait()
	if unbounded := op.endsAt != never && refused.Load() == 0; unbounded || accepted.Load() == 0 {
		t.Errorf("%d requests were accepted, and %d refused with %q; the last other failure is %v", accepted.Load(), refused.Load(), op.endsAt, failure.Load())
	}
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", w.c.nodes[0].pid()))
	t.Logf("%d accepted; the daemon has %s kB", accepted.Load(), submatch(`RssAnon:\s*(\d+)`, string(status)))
}

// expand fills in the variables of a write's nth request.
func (w *writer) expand(text string, n int64) string {
	return os.Expand(text, func(name string) string {
		if size := map[string]int{"SHORT": 900, "LONG": 30_000, "HUGE": 200_000}[name]; size > 0 {
			return strings.Repeat("x", size)
		}
		switch name {
		case "BASE":
			_, plan := w.send(write{operation: "POST ~/plan", body: `{"triggers":{"r$N":` + routeJSON + `}}`}, n)
			return submatch(`"base":\s*"(.*?)"`, plan)
		case "NUMBERS": // short in the state, but large once compiled
			return strings.Repeat("1,", 1000) + "1"
		case "OBJECTS":
			return strings.Repeat("{},", 2000) + "{}"
		}
		return fmt.Sprint(map[string]any{"N": n, "EITHER": 1 + n%2, "ARCH": runtime.GOARCH, "CODE": w.code, "UPLOAD": w.upload}[name])
	})
}

// send makes a write's nth request. Without a response, the status is 0.
func (w *writer) send(op write, n int64) (status int, text string) {
	service, name, _ := strings.Cut(op.operation, " ")
	method, path, body := service, cmp.Or(op.path, name), w.expand(op.body, n)
	isAWS := service == strings.ToLower(service)
	if isAWS {
		method, path, _ = strings.Cut(cmp.Or(op.path, "POST /"), " ")
	}
	path = strings.NewReplacer("~", "/v1/apps/"+w.app, "{app}", w.app, "{name}", "f", "{trigger}", "stream",
		"{digest}", fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(body)))).Replace(path)
	r, err := http.NewRequestWithContext(w.t.Context(), method, "http://"+w.c.nodes[0].api+w.expand(path, n), strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	if key, value, ok := strings.Cut(w.expand(op.header, n), ": "); ok {
		r.Header.Set(key, value)
	}
	if target := map[string]string{"sqs": "AmazonSQS", "kinesis": "Kinesis_20131202", "events": "AWSEvents"}[service]; target != "" {
		r.Header.Set("X-Amz-Target", target+"."+name)
		r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	} else if service == "sns" {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	if key := w.key; isAWS {
		key.Service = service
		key.Sign(r, []byte(body))
	} else {
		r.Header.Set("Authorization", "Bearer "+w.token)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(resp.Body) // the status decides
	return resp.StatusCode, string(answer)
}

// checkOperations compares the lists in writes_test.go with the API's description and the tables of AWS's services.
func (w *writer) checkOperations() {
	covered, product := unrepeated(), &victim{cluster: w.c}
	for _, op := range slices.Concat(definitionWrites(), dataWrites()) {
		covered = append(covered, op.operation)
	}
	var api struct{ Paths map[string]map[string]any }
	_, description := w.send(write{operation: "GET /v1/openapi.yaml"}, 0)
	if err := yaml.Unmarshal([]byte(description), &api); err != nil {
		w.t.Fatal(err)
	}
	var found []string
	for path, operations := range api.Paths {
		for _, method := range []string{"PUT", "POST", "PATCH"} {
			if operations[strings.ToLower(method)] == nil {
				continue
			}
			name := method + " " + strings.Replace(path, "/v1/apps/{app}", "~", 1)
			if status, _ := w.send(write{operation: name}, 0); status != http.StatusForbidden || slices.Contains(covered, name) {
				found = append(found, name)
			}
		}
	}
	// A generated table follows its service's name. S3's has the method in its keys.
	entry := regexp.MustCompile(`Name: "(\w+)", Target:|"(\w+)": +aws\.Bind|"(?:PUT|POST) [^"]+": +\{"(\w+)"`)
	service, harmless := "", regexp.MustCompile(`^(Get|List|Describe|Delete|$)`)
	for _, m := range entry.FindAllStringSubmatch(product.source("clouds/aws", "node/api/aws"), -1) {
		if service = cmp.Or(m[1], service); !harmless.MatchString(m[2]) {
			found = append(found, service+" "+m[2])
		} else if !harmless.MatchString(m[3]) {
			found = append(found, "s3 "+m[3])
		}
	}
	slices.Sort(covered)
	product.expectCovered("operations that write", found, slices.Compact(covered))
}
