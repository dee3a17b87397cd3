package console

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// browse returns a page of a cluster in which version 2 of shop/invoice is failing.
func browse(t *testing.T, target string) string {
	t.Helper()
	now := time.Now()
	invoice := wire.Function{App: "shop", Name: "invoice", Runtime: "python3.13", Live: 2, Versions: 2}
	invoice.Current = &wire.Version{Spec: wire.FunctionSpec{MaxInstances: 731, Env: map[string]string{"REGION": wire.Redacted}}}
	orders := wire.Source{App: "shop", Name: "orders", SourceSpec: wire.SourceSpec{Key: []string{"id"}}}
	replies := map[string]any{
		"/v1/functions":                   wire.List[wire.Function]{Items: []wire.Function{invoice, {App: "blog", Name: "feed", Runtime: "nodejs"}}},
		"/v1/apps/shop/functions/invoice": invoice,
		"/v1/triggers": wire.List[wire.Trigger]{Items: []wire.Trigger{
			{App: "blog", TriggerSpec: wire.TriggerSpec{Function: "feed:live", Route: "GET /rss", Auth: "public"}},
		}},
		"/v1/status": wire.Status{Problems: []wire.Alert{
			{Severity: wire.Critical, Text: "it fails", Remedy: "use a shell", Function: "shop/invoice", Version: "shop/invoice:2"},
			{Severity: wire.Warning, Text: "no node can run it", Function: "blog/feed"},
		}},
		"/v1/call-problems":                  wire.List[wire.Alert]{Items: []wire.Alert{{Severity: wire.Critical, Function: "shop/invoice", Version: "shop/invoice:2"}}},
		"/v1/sources":                        wire.List[wire.Source]{Items: []wire.Source{orders}},
		"/v1/apps/shop/sources/table/orders": orders,
		"/v1/apps/shop/tables/orders/items":  wire.Items{Typed: true, More: true, Next: `{"id":"a&b"}`, Items: []wire.Item{{Key: `{"id":"a&b"}`, Text: `{"note":"<script>"}`}}},
		"/v1/apps/shop/tables/orders/status": wire.TableStatus{
			Indexes:  []wire.IndexStatus{{Name: "byDay", State: wire.IndexReady}, {Name: "byPhase", State: wire.IndexBuilding}},
			Backfill: &wire.Backfill{Indexes: []string{"byPhase"}, Done: 1, Items: 4, Error: "quota exceeded", Remedy: "raise it"},
		},
		"/v1/apps/shop/sources/bucket/files": wire.Source{App: "shop", Name: "files"},

		"/v1/apps/shop/survey": wire.Survey{Counting: true},
		"/v1/apps/shop/survey/groups": wire.Groups{Items: []wire.SurveyedGroup{{Group: wire.Group{Group: "map:nightly", Failed: 70, Total: 70, Map: &wire.MapReport{
			Function: "invoice", Status: wire.MapFinished, Total: 70, Failed: 70, Failures: &wire.MapFailures{Causes: []wire.MapCause{
				{Cause: "invalid JSON", Count: 1, Inputs: []wire.FailedInput{{Name: "<b>.json", Error: "invalid JSON"}}},
				{Cause: "KeyError: #", Count: 60, Inputs: []wire.FailedInput{{Name: "line 7", Call: "c7", Error: "KeyError: 7"}}},
			}},
		}}}}},

		"/v1/apps":              wire.List[wire.App]{Items: []wire.App{{Name: "shop"}}},
		"/v1/apps/shop/secrets": wire.List[wire.Secret]{Items: []wire.Secret{{App: "shop", Name: "stripe", UsedBy: []string{"invoice"}}}},
		"/v1/domains":           wire.List[wire.Domain]{Items: []wire.Domain{{Name: "shop.example.com", Problem: "no DNS record"}}},
		"/v1/nodes":             wire.List[wire.NodeStatus]{Items: []wire.NodeStatus{{Name: "a"}, {Name: "b"}}},
		"/v1/history": wire.History{
			Loads: []wire.HistoryLoad{
				{Node: "a", Start: now.Truncate(time.Minute), Instances: 2, MemoryBytes: 30 << 20, CPUPercent: 85},
				{Node: "b", Start: now.Truncate(time.Minute), Instances: 3, MemoryBytes: 40 << 20, CPUPercent: 12},
			},
			Rows: []wire.HistoryRow{{App: "shop", Function: "invoice", Version: 2, Calls: 50, Errors: 50}},
			Groups: []wire.CallGroup{
				{App: "shop", Function: "invoice", Version: 1, Failed: true, Last: now, Error: "an old bug"},
				{App: "shop", Function: "invoice", Version: 2, Failed: true, Last: now, Error: "KeyError: <vat>", RequestID: "r2"},
			},
		},
	}
	api := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("list-type") {
			_, _ = w.Write([]byte("<ListBucketResult/>"))
			return
		}
		_ = json.NewEncoder(w).Encode(replies[r.URL.Path])
	})
	return render(now, target, api)
}

// render returns a page of a console whose clock stands still.
func render(now time.Time, target string, api http.HandlerFunc) string {
	c := New(Config{API: api, APIPort: "7070", Now: func() time.Time { return now }, Check: func(string) (Scopes, error) { return Scopes{Invoke: true, Deploy: true}, nil }})
	w, r := httptest.NewRecorder(), httptest.NewRequest("GET", Prefix+target, nil)
	r.AddCookie(&http.Cookie{Name: cookieName(r), Value: c.sessions.issue("token", now.Add(time.Hour))})
	c.ServeHTTP(w, r)
	return w.Body.String()
}

func TestPagesLeadToTheFailingFunction(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		page, lacks string
		inOrder     []string
	}{
		{"", "Roll back", []string{"KeyError", "use a shell", `functions/shop/invoice">Open`, `functions/blog/feed">Open`, "<h2>"}},
		{"functions/shop/invoice", "<vat>", []string{"is failing", "KeyError: &lt;vat&gt;", "invocations/r2", "<h2>Traffic"}},
		{"functions/shop/invoice", "<h2>Logs", []string{`?tab=overview" aria-current`, "up to 5", "up to 70 MiB"}},
		{"functions/shop/invoice?tab=settings", "<h2>Traffic", []string{"is failing", "env REGION", "max instances", "731"}},
		{"calls?app=shop&status=failed&group=map:nightly", "Retry failed", []string{
			"70 failed inputs", "--retry</span> nightly", "KeyError: #", "60", "Other causes", "9", "&lt;b&gt;.json", "request=c7", "line 7", "named 2 of them",
		}},
		{"calls?app=shop&status=failed&group=map:nightly&input_cause=invalid+JSON", "line 7", []string{"1 failed input<", "&lt;b&gt;.json"}},
		{"actions/retry?app=shop", "<button class=\"primary", []string{"Counting what this would affect"}},
		{"calls?app=shop&status=waiting", "No call", []string{"Counting the calls…", "Counting…"}},
		{"nodes", "up to 97", []string{"<h2>CPU", "up to 85%", "up to 12%"}},
		{"domains", "covey.yaml", []string{"1 with a problem", "shop.example.com", "no DNS record"}},
		{"secrets", "lacks", []string{"1 secret.", "stripe", "invoice"}},
		{"functions", "an old bug", []string{"shop/invoice", "python3.13", "blog/feed", `href="//example.com:7070/app/blog/rss"`}},
		{"functions?search=PYTHON", "blog/feed", []string{"shop/invoice"}},
		{"functions?search=feed+/rss", "shop/invoice", []string{"blog/feed"}},
		{"functions?search=python+rss", "Deploy a function", []string{"No function matches"}},
	} {
		body := browse(t, tc.page)
		if strings.Contains(body, tc.lacks) {
			t.Errorf("page %q shows %q", tc.page, tc.lacks)
		}
		for _, want := range tc.inOrder {
			_, after, found := strings.Cut(body, want)
			if !found {
				t.Fatalf("page %q lacks %q in:\n%s", tc.page, want, body)
			}
			body = after
		}
	}
}

func TestTablesShowTheirIndexesAndItems(t *testing.T) {
	t.Parallel()
	body := browse(t, "tables") + browse(t, "tables/shop/orders")
	for _, want := range []string{
		`href="/console/tables/shop/orders"`, "is stuck building index byPhase", "quota exceeded", "raise it", "byDay", "ready", "byPhase", "25% (1 of 4 items)",
		"<div>&#34;a&amp;b&#34;</div>", ": &#34;&lt;script&gt;", `?after=%7B%22id%22%3A%22a%26b%22%7D`,
	} {
		_, after, found := strings.Cut(body, want)
		if !found {
			t.Fatalf("the pages lack %q in:\n%s", want, body)
		}
		body = after
	}
}

func TestADeepPrefixDoesNotInflateABucketsPage(t *testing.T) {
	t.Parallel()
	if body := browse(t, "buckets/shop/files?prefix=a/b/"); !strings.Contains(body, `?prefix=a%2F">a</a> / <a href="/console/buckets/shop/files?prefix=a%2Fb%2F">b<`) {
		t.Errorf("the page lacks the way to its folder:\n%s", body)
	}
	if body := browse(t, "buckets/shop/files?prefix="+strings.Repeat("/", 4000)); len(body) > 64<<10 {
		t.Errorf("the page has %d bytes", len(body))
	}
}

func TestATokenDisplacesOnlyItsOwnSessions(t *testing.T) {
	t.Parallel()
	var s secrets
	now := time.Now()
	other, oldest := s.issue("other", now.Add(time.Second)), s.issue("busy", now.Add(time.Minute))
	for range maxPerToken {
		s.issue("busy", now.Add(time.Hour))
	}
	if s.token(oldest, now, false) != "" || s.token(other, now, false) != "other" {
		t.Error("the wrong session was displaced")
	}
	if s.token(other, now.Add(time.Second), false) != "" {
		t.Error("an expired session works")
	}
}

func TestOnlyPagesOfTheConsoleAreReturnedTo(t *testing.T) {
	t.Parallel()
	for link, want := range map[string]bool{
		"/console/": true, "/console/calls?app=a&cause=..%2F": true,
		"": false, "//example.com/console/": false, "https://example.com/console/": false, "/console/../app/x": false, "/console/%2e%2e/app": false, `/console/..\x`: false,
	} {
		if isPage(link) != want {
			t.Errorf("isPage(%q) is not %t", link, want)
		}
	}
}

func TestCommandsKeepUsersTextAsText(t *testing.T) {
	t.Parallel()
	got := command("show").flags("group", "it's $(x)", "cause", "").operand("-a b")
	if want := command(`show --group 'it'\''s $(x)' -- '-a b'`); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAPreviewSaysHowMuchItShows(t *testing.T) {
	t.Parallel()
	text := []byte("x" + strings.Repeat("é", previewBytes))
	if c := contentOf(text, 0, ""); c.Binary || c.Shown != previewBytes-1 || c.Size != int64(len(text)) {
		t.Errorf("text that is cut within a character shows %d of %d bytes, binary %t", c.Shown, c.Size, c.Binary)
	}
	if c := contentOf([]byte("<svg xmlns='http://www.w3.org/2000/svg'>\x00"), 0, ""); c.Image {
		t.Error("an SVG counts as an image")
	}
}

func TestARateCoversTheLastHalfMinute(t *testing.T) {
	t.Parallel()
	var r rates
	start := time.Now()
	for _, step := range []struct {
		second, done int
		want         float64
	}{{0, 100, -1}, {10, 150, 5}, {40, 750, 20}, {41, 0, -1}} {
		if got := r.observe([2]string{"app", "group"}, uint64(step.done), start.Add(time.Duration(step.second)*time.Second)); got != step.want {
			t.Errorf("after %d s, the rate is %v, want %v", step.second, got, step.want)
		}
	}
}

func TestAnAnswerCarriesTheNumbersOfItsMessages(t *testing.T) {
	t.Parallel()
	seqs := []uint64{1<<40 + 7}
	for len(seqs) < maxListed {
		seqs = append(seqs, seqs[len(seqs)-1]+uint64(len(seqs)%2000+1))
	}
	newestFirst := slices.Clone(seqs)
	slices.Reverse(newestFirst)
	text := packNumbers(newestFirst)
	if !slices.Equal(unpackNumbers(text), seqs) || len(text) > maxForm-1<<10 {
		t.Errorf("the numbers have changed, or their %d bytes do not fit a form", len(text))
	}
	if got := unpackNumbers("-1.5."); got != nil {
		t.Errorf("a damaged answer selects %v", got)
	}
}

func TestACanarysFiguresBeginWithItsSplit(t *testing.T) {
	t.Parallel()
	now := time.Date(2027, 1, 2, 3, 40, 0, 0, time.UTC)
	split := wire.Alias{Name: "live", Version: 1, Other: 2, OtherWeight: 0.1, Updated: now.Add(-10 * time.Minute)}
	body := render(now, "functions/shop/cart", func(w http.ResponseWriter, r *http.Request) {
		calls := uint64(160)
		if since, _ := time.Parse(time.RFC3339, r.URL.Query().Get("since")); since.Equal(split.Updated) {
			calls = 54
		}
		_ = json.NewEncoder(w).Encode(map[string]any{
			"/v1/apps/shop/functions/cart":          wire.Function{App: "shop", Name: "cart", Live: 1, Aliases: []wire.Alias{split}},
			"/v1/apps/shop/functions/cart/versions": wire.List[wire.Version]{Items: []wire.Version{{Number: 1}, {Number: 2}}},
			"/v1/history":                           wire.History{Rows: []wire.HistoryRow{{App: "shop", Function: "cart", Version: 1, Calls: calls}}},
		}[r.URL.Path])
	})
	_, canary, _ := strings.Cut(body, `id="canary"`)
	if canary, _, _ = strings.Cut(canary, "</div>"); !strings.Contains(canary, ">54<") || !strings.Contains(canary, "03:30:00 UTC") {
		t.Errorf("the canary's table is:\n%s", canary)
	}
}
