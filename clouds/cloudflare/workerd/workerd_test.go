package workerd

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/container"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

func TestATextCannotLeaveItsQuotes(t *testing.T) {
	if got, want := fields("text", "\"), x = (\\\né"), `(text = "\x22), x = (\x5c\x0a\xc3\xa9")`; string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAFunctionsVariablesDoNotConfigureTheEngine(t *testing.T) {
	h := new(host)
	setup := &runtimesdk.Setup{Env: []frame.Attribute{{Name: "PATH", Value: "/bin"}, {Name: "AWS_ACCESS_KEY_ID", Value: "own"}, {Name: "WORKERD_CLUSTER_KEY", Value: "own"}}}
	h.takeVariables(setup, container.Server{Own: []string{"AWS_ACCESS_KEY_ID", "WORKERD_CLUSTER_KEY"}, Provided: map[string]string{"AWS_ACCESS_KEY_ID": "provided"}})
	if got, want := fmt.Sprint(setup.Env, h.variables), "[{PATH /bin} {AWS_ACCESS_KEY_ID provided}] map[AWS_ACCESS_KEY_ID:own WORKERD_CLUSTER_KEY:own]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestWhichMessagesAreRetried(t *testing.T) {
	for result, want := range map[string]string{
		`{"outcome": "ok"}`:                                                       "",
		`{"outcome": "exception"}`:                                                "ab",
		`{"outcome": "exception", "explicitAcks": ["a"]}`:                         "b",
		`{"outcome": "exception", "ackAll": true}`:                                "",
		`{"outcome": "ok", "ackAll": true, "retryMessages": [{"msgId": "b"}]}`:    "b",
		`{"outcome": "ok", "retryBatch": {"retry": true}, "explicitAcks": ["b"]}`: "a",
		`{}`: "ab",
	} {
		var o outcome
		got, err := "", json.Unmarshal([]byte(result), &o)
		for _, id := range []string{"a", "b"} {
			if o.retries(id) {
				got += id
			}
		}
		if err != nil || got != want {
			t.Errorf("%s: got %q, %v, want %q", result, got, err, want)
		}
	}
}

func TestAnyMessageHasAFormatThatDecodes(t *testing.T) {
	for _, c := range [][3]string{{"", "{}", "json"}, {"", "{", "text"}, {"json", "{", "text"}, {"text", "1", "text"}, {"v8", "AAAA", "v8"}, {"bytes", "!", "text"}} {
		if got := formatOf(c[0], c[1]); got != c[2] {
			t.Errorf("%q: got %s", c, got)
		}
	}
}

func TestLongLiteralsBecomeParameters(t *testing.T) {
	long := strings.Repeat("a", maxSQL)
	s := statementOf(`INSERT INTO "it's" /* ' */ VALUES ('short', '` + long + `''s', X'` + long + `') -- '`)
	if want := `INSERT INTO "it's" /* ' */ VALUES ('short', ?, ?) -- '`; s.SQL != want || len(s.Params) != 2 {
		t.Fatalf("got %.200s with %d parameters", s.SQL, len(s.Params))
	}
	if s.Params[0] != long+"'s" || !strings.HasPrefix(string(encode(s.Params[1])), "[170,170,") {
		t.Errorf("got %.50s", encode(s.Params))
	}
}

func TestAnErrorDoesNotShowADatabasesPassword(t *testing.T) {
	for _, url := range []string{"postgres://u:hunter2@h:port/d", "redis://u:hunter2@h", "mysql://u:hunter2@h/d?ssl=true", "hunter2"} {
		if _, err := parseDatabase("DB", map[string]string{"DB": url}); err == nil || strings.Contains(fmt.Sprint(err), "hunter2") {
			t.Errorf("%s: %v", url, err)
		}
	}
}
