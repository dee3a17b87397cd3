package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func TestPreloadIsRefusedWhereItMeansNothing(t *testing.T) {
	t.Parallel()
	type config = clusterpb.VersionConfig
	for _, c := range []struct {
		name string
		cfg  *config
		want string
	}{
		{"python", &config{Runtime: "python"}, "<nil>"},
		{"lambda", &config{Runtime: "lambda", Concurrency: 2}, "<nil>"},
		{"managed Python", &config{Runtime: "lambda", Base: "python3.13"}, "<nil>"},
		{"another runtime", &config{Runtime: "nodejs"}, "the runtime is nodejs, not python or lambda"},
		{"another language", &config{Runtime: "lambda", Base: "java21"}, "the base is java21"},
		{"image", &config{Runtime: "lambda", Artifacts: []*clusterpb.Artifact{{Image: &clusterpb.Image{}}}}, "an image"},
		{"job", &config{Runtime: "python", Job: true}, "each job"},
		{"one call", &config{Runtime: "python", Concurrency: 1}, "concurrency is 1"},
	} {
		c.cfg.Preload = true
		var p problems
		p.preload(WithDefaults(c.cfg))
		if got := fmt.Sprint(p.err()); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestPythonTasksArePreloadedUnlessTheyRunOneAtATime(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cfg  *clusterpb.VersionConfig
		want bool
	}{
		{&clusterpb.VersionConfig{Runtime: "python", Handler: "tasks:mail"}, true},
		{&clusterpb.VersionConfig{Runtime: "python", Handler: "tasks", Concurrency: 1}, false},
		{&clusterpb.VersionConfig{Runtime: "python", Handler: "tasks", Job: true}, false},
		{&clusterpb.VersionConfig{Runtime: "python", Handler: "tasks.handler"}, false},
		{&clusterpb.VersionConfig{Runtime: "nodejs", Handler: "tasks"}, false},
	} {
		full := WithDefaults(c.cfg)
		if Preloads(full) != c.want || (full.Concurrency == PreloadConcurrency) != c.want {
			t.Errorf("%v has become %v", c.cfg, full)
		}
	}
}
