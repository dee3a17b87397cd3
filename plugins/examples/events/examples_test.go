package events

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"image/jpeg"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/plugintest"
	"github.com/covey-dev/covey/plugins/runtime/nodejs"
	"github.com/covey-dev/covey/plugins/runtime/python"
	"github.com/covey-dev/covey/test/testenv"
)

// start runs an example in its runtime with an in-memory platform.
func start(t *testing.T, name string, host plugins.HostHandler) plugintest.Function {
	t.Helper()
	testenv.Integration(t)
	dir := t.TempDir()
	code, runtime := filepath.Join(dir, "task"), filepath.Join(dir, "runtime")
	files, interpreters, probe, command := python.Files(), python.Interpreters(), python.Probe, python.Command
	if _, err := os.Stat(filepath.Join(name, "index.mjs")); err == nil {
		files, interpreters, probe, command = nodejs.Files(), nodejs.Interpreters(), nodejs.Probe, nodejs.Command
	}
	for _, path := range interpreters {
		if try := probe(path); exec.CommandContext(t.Context(), try[0], try[1:]...).Run() != nil {
			continue
		}
		for to, from := range map[string]error{"code": os.CopyFS(code, os.DirFS(name)), "runtime": os.CopyFS(runtime, files)} {
			if from != nil {
				t.Fatalf("copy %s: %v", to, from)
			}
		}
		if err := os.Symlink("runtime", filepath.Join(dir, "node_modules")); err != nil {
			t.Fatal(err)
		}
		process := plugintest.Process{Command: command(path, runtime), Setup: &plugins.Setup{Code: code}}
		return plugintest.ProcessTarget(process).Start(t, plugintest.Options{Host: host})
	}
	testenv.Missing(t, "an interpreter for "+name)
	return nil
}

// run sends an event to a function and returns its response.
func run(t *testing.T, f plugintest.Function, event []byte) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	call := &plugins.Call{Body: event}
	call.RequestID, call.Attempt, call.ContentType = "event", 1, "application/json"
	reply, err := f.Invoke(ctx, call)
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Release()
	return string(reply.Body)
}

func read(t *testing.T, file string) []byte {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// wantJSON compares stored JSON with the expected value.
func wantJSON(t *testing.T, what string, got []byte, want string) {
	t.Helper()
	var g, w any
	if err := json.Unmarshal(got, &g); err != nil {
		t.Errorf("%s is %q: %v", what, got, err)
		return
	}
	if err := json.Unmarshal([]byte(want), &w); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(w, g); diff != "" {
		t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

// Each subscriber receives the order twice, to simulate redelivery.
func TestIntegrationOrderIsProcessedByThreeFunctions(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := &plugintest.Platform{}
	p.Put("table/stock/nest box", []byte(`{"left":10,"orders":["A-1"]}`))
	p.Put("table/stock/sunflower seed", []byte(`{"left":5,"orders":[]}`))
	order := read(t, "testdata/order.json")
	for _, name := range []string{"invoice", "parcel", "stock"} {
		f := start(t, name, p.Host)
		if first, second := run(t, f, order), run(t, f, order); first != second {
			t.Errorf("%s answered %s, and then %s", name, first, second)
		}
	}
	invoice := "Invoice for order A-1007\n\n   2 x nest box                  49.00\n   1 x sunflower seed            12.95\nTotal                            61.95\n"
	if diff := cmp.Diff(invoice, string(p.Get("bucket/invoices/A-1007.txt"))); diff != "" {
		t.Errorf("invoice (-want +got):\n%s", diff)
	}
	wantJSON(t, "stock", p.Get("table/stock/nest box"), `{"left":8,"orders":["A-1","A-1007"]}`)
	sent := p.Sent()
	if len(sent) != 2 || sent[0].Target != "queue/shipping" || sent[0].Attributes["covey-dedup"] != sent[1].Attributes["covey-dedup"] {
		t.Fatalf("sent %+v, want two messages that count as one", sent)
	}
	wantJSON(t, "parcel", sent[0].Body, `{"order":"A-1007","to":"Hedge 4, 12345 Meadow","size":"large"}`)
}

// TestIntegrationReadingsAreAddedUpBySensor sends thousands of readings in batches, some of them twice.
func TestIntegrationReadingsAreAddedUpBySensor(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	type reading struct {
		Sensor string  `json:"sensor"`
		N      int     `json:"n"`
		Value  float64 `json:"value"`
	}
	type total struct {
		Last, Count          int
		Sum, Least, Greatest float64
	}
	p := &plugintest.Platform{}
	f := start(t, "sensor-totals", p.Host)
	random := rand.New(rand.NewPCG(1, 2))
	want := map[string]*total{}
	for range 30 {
		var batch []reading
		for range 100 {
			r := reading{Sensor: fmt.Sprint("roof-", random.IntN(8)), Value: float64(random.IntN(400)) / 4}
			w := want[r.Sensor]
			if w == nil {
				w = &total{Least: r.Value, Greatest: r.Value}
				want[r.Sensor] = w
			}
			w.Last, w.Count, w.Sum, w.Least, w.Greatest = w.Last+1, w.Count+1, w.Sum+r.Value, min(w.Least, r.Value), max(w.Greatest, r.Value)
			r.N = w.Last
			batch = append(batch, r)
		}
		event, err := json.Marshal(batch)
		if err != nil {
			t.Fatal(err)
		}
		run(t, f, event)
		if random.IntN(3) == 0 {
			run(t, f, event)
		}
	}
	for sensor, w := range want {
		var got total
		if err := json.Unmarshal(p.Get("table/sensors/"+sensor), &got); err != nil || got != *w {
			t.Errorf("%s: got %+v, %v, want %+v", sensor, got, err, *w)
		}
	}
}

func TestIntegrationPriceDropSendsAlert(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := &plugintest.Platform{}
	f := start(t, "price-alert", p.Host)
	run(t, f, []byte(`{"table":"prices","key":"nest box","revision":3,"new":{"cents":2450}}`))
	run(t, f, []byte(`{"table":"prices","key":"nest box","revision":4,"old":{"cents":2450},"new":{"cents":2400}}`))
	run(t, f, []byte(`{"table":"prices","key":"nest box","revision":5,"old":{"cents":2400},"new":{"cents":1999}}`))
	sent := p.Sent()
	if len(sent) != 1 || sent[0].Target != "topic/price-drops" || sent[0].Attributes["type"] != "price.dropped" {
		t.Fatalf("sent %+v", sent)
	}
	wantJSON(t, "notification", sent[0].Body, `{"item":"nest box","text":"nest box costs 19.99 instead of 24.00"}`)
}

func TestIntegrationNightlyReportListsLowStock(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := &plugintest.Platform{PageSize: 50}
	want := "item,left\r\n"
	for i := range 300 {
		p.Put(fmt.Sprintf("table/stock/item %03d", i), fmt.Appendf(nil, `{"left":%d,"orders":[]}`, i%60))
		if i%60 < 10 {
			want += fmt.Sprintf("item %03d,%d\r\n", i, i%60)
		}
	}
	f := start(t, "nightly-report", p.Host)
	got := run(t, f, []byte(`{"version":"0","id":"1","detail-type":"Scheduled Event","source":"aws.events","account":"default","time":"2026-12-18T01:00:00Z","region":"covey","resources":[],"detail":{}}`))
	wantJSON(t, "answer", []byte(got), `{"day":"2026-12-18","short":50}`)
	if diff := cmp.Diff(want, string(p.Get("bucket/reports/stock/2026-12-18.csv"))); diff != "" {
		t.Errorf("report (-want +got):\n%s", diff)
	}
}

func TestIntegrationPushToTheMainBranchIsBuilt(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := &plugintest.Platform{}
	f := start(t, "github-webhook", p.Host)
	push := read(t, "testdata/push.json")
	for _, body := range []string{string(push), string(bytes.ReplaceAll(push, []byte("refs/heads/main"), []byte("refs/heads/try")))} {
		event, err := json.Marshal(map[string]any{
			"version": "2.0", "routeKey": "POST /github", "body": body, "isBase64Encoded": false,
			"headers": map[string]string{"x-github-event": "push", "x-github-delivery": "72d3162e-cc78-11e3-81ab-4c9367dc0958"},
		})
		if err != nil {
			t.Fatal(err)
		}
		run(t, f, event)
	}
	sent := p.Sent()
	if len(sent) != 1 || sent[0].Target != "queue/builds" {
		t.Fatalf("sent %+v, want one build", sent)
	}
	wantJSON(t, "build", sent[0].Body, `{"repository":"birds/nest","commit":"59b20b8d5c6ff8d09518454d4dd8b7b30f095ab5"}`)
}

// TestIntegrationPhotoBecomesAThumbnail runs both the triggered function and the one
// that it calls.
func TestIntegrationPhotoBecomesAThumbnail(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	program := filepath.Join(t.TempDir(), "thumbnail")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, "../thumbnail").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	p := &plugintest.Platform{}
	thumbnail := plugintest.ProcessTarget(plugintest.Process{Command: []string{program}}).Start(t, plugintest.Options{Host: p.Host})
	p.Put("bucket/photos/trip/photo.jpg", read(t, "../thumbnail/testdata/photo.jpg"))
	f := start(t, "photo-thumbnail", func(ctx context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
		if call.Op != plugins.OpInvoke {
			return p.Host(ctx, call)
		}
		inner := &plugins.Call{Body: call.Body}
		inner.RequestID, inner.Attempt = "inner", 1
		reply, err := thumbnail.Invoke(ctx, inner)
		if err != nil {
			return nil, err
		}
		return &plugins.HostReply{Body: reply.Body, Release: reply.Release}, nil
	})
	run(t, f, []byte(`{"bucket":{"name":"photos"},"object":{"key":"trip/photo.jpg","size":1,"etag":"x","sequencer":"000000000000000001"},"reason":"ObjectCreated:Put"}`))
	small, err := jpeg.DecodeConfig(bytes.NewReader(p.Get("bucket/thumbnails/trip/photo.jpg")))
	if err != nil || max(small.Width, small.Height) != 320 {
		t.Errorf("got a picture of %d×%d, %v", small.Width, small.Height, err)
	}
}
