package appconfig

import (
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/setting"
)

func TestTheLeaderAndTheAPICheckTheSameRanges(t *testing.T) {
	t.Parallel()
	for words, cfg := range map[string]*clusterpb.VersionConfig{
		"memory: must be at least":          {MemoryBytes: 16<<20 - 1},
		"memory: must be at most":           {MemoryBytes: 1<<40 + 1},
		"scratch: must be at least":         {ScratchBytes: 16<<20 - 1},
		"scratch: must be at most":          {ScratchBytes: 1<<40 + 1},
		"set job: true":                     {TimeoutMs: maxTimeout + 1},
		"timeout:":                          {Job: true, TimeoutMs: maxJobTimeout + 1},
		"durableTimeout:":                   {DurableTimeoutMs: 366*setting.Day + 1},
		"durableRetention:":                 {DurableRetentionMs: 90*setting.Day + 1},
		"resultRetention: must be at least": {ResultRetentionMs: 999},
		"resultRetention: must be at most":  {ResultRetentionMs: setting.Day + 1},
		"idleTTL:":                          {IdleTtlMs: setting.Day + 1},
		"startTimeout:":                     {StartTimeoutMs: 5*setting.Minute + 1},
		"stopTimeout:":                      {StopTimeoutMs: 5*setting.Minute + 1},
		"concurrency:":                      {Concurrency: 10_000 + 1},
		"minInstances:":                     {MinInstances: maxInstances + 1},
		"maxInstances:":                     {MaxInstances: maxInstances + 1},
		"maxQueued:":                        {MaxQueued: new(uint32(1_000_000 + 1))},
		"maxConcurrency:":                   {MaxConcurrency: 1_000_000 + 1},
		"rate:":                             {Rate: &clusterpb.Rate{PerSecond: 1_000_000 + 1}},
		"burst:":                            {Rate: &clusterpb.Rate{PerSecond: 1, Burst: 1_000_000 + 1}},
		"provisioned.count:":                {Provisioned: []*clusterpb.Provision{{Count: maxInstances + 1}}},
		"description: has":                  {Description: strings.Repeat("x", 1025)},
	} {
		if err := CheckRanges(cfg); !strings.Contains(fmt.Sprint(err), words) {
			t.Errorf("the leader says %v, want %q", err, words)
		}
		if _, err := ConfigOf(new(SpecOf(cfg))); err == nil {
			t.Errorf("the API accepts what the leader refuses with %q", words)
		}
	}
	if err := CheckRanges(&clusterpb.VersionConfig{Job: true, TimeoutMs: maxJobTimeout, MemoryBytes: 16 << 20}); err != nil {
		t.Error(err)
	}
}
