package connector

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func TestParseURL(t *testing.T) {
	t.Parallel()
	engines := []Engine{{Name: "nats", Port: 4222}, {Name: "postgres", Port: 5432}}
	for url, want := range map[string]string{
		"nats://a":                                "nats [a:4222]   false",
		"nats+tls://ann@a:1,[::1],[::2]:3":        "nats [a:1 [::1]:4222 [::2]:3] ann  true",
		"postgresql://a%40b@db/my%20shop?x=1":     "postgres [db:5432] a@b my shop false",
		"amqp://ann:hunter2@a":                    "must start with",
		"nats://":                                 "no host",
		"nats://a,":                               "no host",
		"nats://ann:hunter2@a":                    "must not hold a password",
		"postgres://ann@a/db?password=hunter2":    "must not hold a password",
		"postgres://ann:hunter2/x@a/db":           "malformed",
		"postgres://ann:hunter2%@a/db":            "malformed",
		"postgres://ann@a/db?password=hunter2;%z": "malformed",
		"postgres://ann@a/db#hunter2":             "malformed",
		"nats://ann:hunter2":                      "port",
	} {
		engine, s, err := parseURL(engines, url)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintln(engine.Name, s.Addresses, s.User, s.Path, s.Secure)
		}
		if !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %q, want %q", url, got, want)
		}
	}
}

func TestGroupsAreDistinctAndFitEveryEngine(t *testing.T) {
	t.Parallel()
	seen, long := map[string]bool{}, strings.Repeat("x", 62)
	for _, name := range []string{"a.b", "a-b", "A_b", "a_b", long + "1", long + "2"} {
		for _, created := range []int64{1 << 41, 1<<41 + 1} {
			f := FeedOf(nil, &clusterpb.Source{Kind: "postgres", App: "shop", Name: name, Connection: "db", CreatedUnixMs: created})
			if seen[f.Group] || !regexp.MustCompile(`^covey_[a-z0-9_]{1,57}$`).MatchString(f.Group) {
				t.Errorf("%s has the group %s", name, f.Group)
			}
			seen[f.Group] = true
		}
	}
}
