package cli

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// runAt runs a command line against a node.
func runAt(t *testing.T, address, token string, stdin io.Reader, line string) (code int, stdout, stderr string) {
	var out, errs strings.Builder
	settings := map[string]string{"COVEY_ADDR": address, "COVEY_TOKEN": token}
	code = Run(t.Context(), Env{Stdin: stdin, Stdout: &out, Stderr: &errs, LookupEnv: func(name string) (string, bool) {
		value, set := settings[name]
		return value, set
	}}, strings.Fields(line))
	return code, out.String(), errs.String()
}

func TestLargeImportKeepsItsOrderAndLineNumbers(t *testing.T) {
	t.Parallel()
	address, token, stop, err := startEvents(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	covey := func(input, line string) (stdout, stderr string) {
		_, stdout, stderr = runAt(t, address, token, strings.NewReader(input), line)
		return stdout, stderr
	}
	// Each key occurs twice in the first batch, and again in the second.
	const keys, rounds = batchLines / 2, 3
	var input strings.Builder
	for i := range keys * rounds {
		fmt.Fprintf(&input, `{"Item":{"id":{"N":"%d"},"round":{"N":"%d"},"pad":{"S":"%s"}}}`+"\n", i%keys, i/keys, strings.Repeat("x", i/keys/2*600))
	}
	covey("", "table create t --key id:number")
	if _, errs := covey(input.String()+"{", "table import t -"); !strings.Contains(errs, fmt.Sprintf("standard input: line %d: invalid JSON", keys*rounds+1)) {
		t.Errorf("a bad last line gave %q", errs)
	}
	if out, errs := covey("", "table export t"); out != "" {
		t.Errorf("the failed import has written %d bytes; %s", len(out), errs)
	}
	if out, errs := covey(input.String(), "table import t -"); !strings.Contains(out, fmt.Sprint("imported ", keys*rounds)) {
		t.Fatalf("the repeated import gave %q, %q", out, errs)
	}
	if _, errs := covey(strings.ReplaceAll(input.String(), "round", "other"), "table import t -"); !strings.Contains(errs, "pass --yes") {
		t.Errorf("an import in several transactions into a table with items gave %q", errs)
	}
	for line, last := range map[string]string{"item list t": `"round":2`, "table export t": `"round":{"N":"2"}`} {
		out, errs := covey("", line)
		if lines, latest := strings.Count(out, "\n"), strings.Count(out, last); lines != keys || latest != keys {
			t.Errorf("%s: %d lines, %d from the last round, want %d; %s", line, lines, latest, keys, errs)
		}
	}
}

func TestAnExportShowsOneMomentOrWritesNothing(t *testing.T) {
	t.Parallel()
	address, token, stop, err := startEvents(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	covey := func(address, input, line string) (int, string, string) {
		return runAt(t, address, token, strings.NewReader(input), line)
	}
	const items = 14 // they fill two pages
	var round, disturbances atomic.Int32
	writeAll := func() {
		var input strings.Builder
		round.Add(1)
		for id := range items {
			fmt.Fprintf(&input, `{"Item":{"id":{"N":"%d"},"round":{"N":"%d"},"pad":{"S":"%s"}}}`+"\n", id, round.Load(), strings.Repeat("x", 100<<10))
		}
		if code, _, errs := covey(address, input.String(), "table import t - --yes"); code != ExitOK {
			t.Error(errs)
		}
	}
	covey(address, "", "table create t --key id:number")
	writeAll()
	node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(address, "http://")})
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("after") && disturbances.Add(-1) >= 0 {
			writeAll()
		}
		node.ServeHTTP(w, r)
	}))
	defer front.Close()

	disturbances.Store(exportAttempts - 1)
	code, out, errs := covey(front.URL, "", "table export t")
	latest := strings.Count(out, fmt.Sprintf(`"round":{"N":"%d"}`, round.Load()))
	if code != ExitOK || latest != items || strings.Count(out, "\n") != items {
		t.Errorf("with a quiet last attempt: exit code %d, and %d items of the last round; %s", code, latest, errs)
	}
	disturbances.Store(exportAttempts)
	if code, out, errs := covey(front.URL, "", "table export t"); code == ExitOK || out != "" || !strings.Contains(errs, "--allow-changes") {
		t.Errorf("without one: exit code %d, and %d bytes; %s", code, len(out), errs)
	}
	disturbances.Store(exportAttempts)
	if code, out, errs := covey(front.URL, "", "table export t --allow-changes"); code != ExitOK || strings.Count(out, "\n") != items {
		t.Errorf("with --allow-changes: exit code %d, and %d bytes; %s", code, len(out), errs)
	}
}

func TestInterruptsSayWhatIsLeft(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"table import t -":               "wrote at least 0 items to default/t; it is safe to repeat",
		"table index create t byDay day": "the build keeps running",
	} {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/status") || strings.HasSuffix(r.URL.Path, "/import") && r.URL.Query().Has("line") {
				_, _ = io.Copy(io.Discard, r.Body)
				interrupt()
				<-r.Context().Done()
			}
			fmt.Fprint(w, `{"key":["id"]}`)
		}))
		defer server.Close()
		var errs strings.Builder
		env := Env{Stdin: strings.NewReader("{}"), Stdout: io.Discard, Stderr: &errs, LookupEnv: func(string) (string, bool) { return "", false }}
		code := Run(ctx, env, strings.Fields(line+" --token-file /dev/null --addr "+server.URL))
		if code != ExitInterrupted || !strings.Contains(errs.String(), want) {
			t.Errorf("%s: exit code %d, %q; want %q", line, code, &errs, want)
		}
	}
}

func TestUnreadableInputIsNamedByLine(t *testing.T) {
	t.Parallel()
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	fmt.Fprint(w, "one\ntwo\n")
	w.Close()
	for want, input := range map[string][]byte{
		"line 3: unexpected EOF": zipped.Bytes()[:zipped.Len()-1],
		"line 2: it is longer":   append([]byte("one\n"), bytes.Repeat([]byte("x"), wire.MaxImportBytes+1)...),
	} {
		err := readBatches(bytes.NewReader(input), func(batch) error { return nil })
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestFailedExportKeepsTheOldFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "orders.gz")
	if err := os.WriteFile(file, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := itemCommands{}.writeExport(file, func(w io.Writer) error {
		fmt.Fprintln(w, "new")
		return client.ErrUnavailable
	})
	left, _ := os.ReadDir(filepath.Dir(file))
	content, _ := os.ReadFile(file)
	if !errors.Is(err, client.ErrUnavailable) || len(left) != 1 || string(content) != "old" {
		t.Errorf("got %v, the files %v and the content %q", err, left, content)
	}
}

func TestWaitForIndexes(t *testing.T) {
	t.Parallel()
	election := &client.Error{Problem: wire.Problem{Code: wire.CodeNoQuorum, Resend: wire.ResendSafe}}
	denied := &client.Error{Problem: wire.Problem{Code: wire.CodeDenied, Resend: wire.ResendNo}}
	quota := wire.Backfill{Error: "quota exceeded", Remedy: "raise it"}
	for _, tc := range []struct {
		name string
		// The first polls get backfill or err, and later ones find the indexes ready.
		polls    int
		backfill wire.Backfill
		advances bool
		err      error
		want     string
	}{
		{name: "slow build", polls: 1000, advances: true},
		{name: "election", polls: 3, err: election},
		{name: "lasting outage", polls: 1000, err: election, want: "no_quorum"},
		{name: "refusal", polls: 1, err: denied, want: "denied"},
		{name: "passing error", polls: 30, backfill: wire.Backfill{Error: "no leader"}},
		{name: "quota that was just raised", polls: 4, backfill: quota},
		{name: "quota", polls: 30, backfill: quota, want: "quota exceeded; raise it"},
		{name: "no progress", polls: 1000, want: "makes no progress"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			testenv.FakeTime(t, func(t *testing.T) {
				var log strings.Builder
				err := awaitBackfill(t.Context(), &printer{env: Env{Stderr: &log}}, "shop/orders", func(context.Context) (*wire.TableStatus, error) {
					if tc.polls == 0 {
						return &wire.TableStatus{}, nil
					}
					tc.polls--
					b := tc.backfill
					if tc.advances {
						tc.backfill.Done++
					}
					b.Items = 1000
					return &wire.TableStatus{Backfill: &b}, tc.err
				})
				if (err == nil) != (tc.want == "") || !strings.Contains(fmt.Sprint(err), tc.want) {
					t.Errorf("got %v, want %q", err, tc.want)
				}
				if tc.advances && !strings.Contains(log.String(), "50% (50") {
					t.Errorf("the log has no progress:\n%s", &log)
				}
			})
		})
	}
}
