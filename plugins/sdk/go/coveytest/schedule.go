package coveytest

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/calls"
)

// serveSchedulesLocked stores, deletes and lists schedules. It does not parse their expressions, and none of them runs.
func (p *Platform) serveSchedulesLocked(r request, target string) ([]byte, error) {
	name, qualifier, _ := strings.Cut(target, ":")
	stored := p.schedules[name]
	switch r.op {
	case frame.OpListSchedules:
		var page calls.SchedulePage
		for _, key := range slices.Sorted(maps.Keys(stored)) {
			page.Items = append(page.Items, stored[key])
		}
		return json.Marshal(page)
	case frame.OpUnschedule:
		key := r.options[frame.OptionKey]
		if _, found := stored[key]; !found {
			return nil, failure(frame.ErrorNotFound, "%s has no schedule %q", name, key)
		}
		delete(stored, key)
		return nil, nil
	}
	var s calls.Schedule
	if err := json.Unmarshal(r.body, &s); err != nil {
		return nil, failure(frame.ErrorInvalid, "%v", err)
	}
	if s.Key == "" || s.Cron == "" || len(s.Body) > calls.MaxBody {
		return nil, failure(frame.ErrorInvalid, "a schedule needs a key and a cron expression, and its payload may have %d bytes", calls.MaxBody)
	}
	if _, _, err := p.functionLocked(target); err != nil {
		return nil, err
	}
	if err := checkOptions(s.Options, "function/"+name, qualifier); err != nil {
		return nil, err
	}
	if stored == nil {
		p.schedules[name] = map[string]calls.Schedule{}
	}
	p.schedules[name][s.Key] = s
	return json.Marshal(s)
}
