package manifest

import (
	"strings"
	"testing"
)

func TestPerGroupIsANestedMapping(t *testing.T) {
	t.Parallel()
	read := func(trigger string) (*Manifest, error) {
		return Parse("covey.yaml", []byte("name: f\nruntime: python\ntriggers:\n  calls: "+trigger+"\n"))
	}
	m, err := read("{async: true, perGroup: {maxConcurrency: 2, rate: 0.5}}")
	if err != nil {
		t.Fatal(err)
	}
	if spec := m.Triggers["calls"]; spec.PerGroupMaxConcurrency != 2 || spec.PerGroupRate != 0.5 || spec.MaxConcurrency != 0 {
		t.Errorf("got %+v", spec)
	}
	for trigger, want := range map[string]string{
		"{async: true, perGroup: {concurrency: 2}}": `perGroup: unknown key "concurrency", did you mean "maxConcurrency"`,
		"{async: true, perGroup: {rate: -1}}":       "perGroup: rate: must be",
		"{async: true, perGroup: {burst: 3}}":       "perGroup.burst needs perGroup.rate",
		"{async: true, perGroup: 2}":                "perGroup must be a mapping",
		"{topic: news, perGroup: {rate: 1}}":        "perGroup.rate does not apply to topic, only to queue, async",
	} {
		if _, err := read(trigger); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", trigger, err, want)
		}
	}
}
