package appconfig

import (
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func TestTheLeaderAndTheAPICheckTheSameRanges(t *testing.T) {
	t.Parallel()
	for words, cfg := range map[string]*clusterpb.VersionConfig{
		"memory: must be at least":  {MemoryBytes: minMemory - 1},
		"memory: must be at most":   {MemoryBytes: maxMemory + 1},
		"scratch: must be at least": {ScratchBytes: minScratch - 1},
		"scratch: must be at most":  {ScratchBytes: maxScratch + 1},
		"set job: true":             {TimeoutMs: maxTimeout + 1},
		"timeout:":                  {Job: true, TimeoutMs: maxJobTimeout + 1},
		"durableTimeout:":           {DurableTimeoutMs: maxDurableTimeout + 1},
		"durableRetention:":         {DurableRetentionMs: maxDurableRetention + 1},
		"idleTTL:":                  {IdleTtlMs: maxIdleTTL + 1},
		"startTimeout:":             {StartTimeoutMs: maxStart + 1},
		"stopTimeout:":              {StopTimeoutMs: maxStop + 1},
		"concurrency:":              {Concurrency: maxConcurrency + 1},
		"minInstances:":             {MinInstances: maxInstances + 1},
		"maxInstances:":             {MaxInstances: maxInstances + 1},
		"maxQueued:":                {MaxQueued: new(uint32(maxQueue + 1))},
		"maxConcurrency:":           {MaxConcurrency: maxClusterCalls + 1},
		"rate:":                     {Rate: &clusterpb.Rate{PerSecond: maxRate + 1}},
		"burst:":                    {Rate: &clusterpb.Rate{PerSecond: 1, Burst: maxRate + 1}},
		"provisioned.count:":        {Provisioned: []*clusterpb.Provision{{Count: maxInstances + 1}}},
		"description: has":          {Description: strings.Repeat("x", 1025)},
	} {
		if err := CheckRanges(cfg); !strings.Contains(fmt.Sprint(err), words) {
			t.Errorf("the leader says %v, want %q", err, words)
		}
		if _, err := ConfigOf(new(SpecOf(cfg))); err == nil {
			t.Errorf("the API accepts what the leader refuses with %q", words)
		}
	}
	if err := CheckRanges(&clusterpb.VersionConfig{Job: true, TimeoutMs: maxJobTimeout, MemoryBytes: minMemory}); err != nil {
		t.Error(err)
	}
}
