package inspect

import (
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/setting"
)

// retentionRemedy returns the end of a remedy, which names the source that retains the most, or "".
// An empty account stands for all.
func retentionRemedy(view *state.View, streams []*eventspb.StreamInfo, account state.AppName) (remedy string) {
	var most uint64
	for _, s := range streams {
		kind, app, name, _ := events.Split(s.GetStream())
		source := view.Source(state.SourceKey{Kind: state.SourceKind(kind), App: state.AppName(app), Name: name})
		counts := account == "" || account == view.Account(state.AppName(app))
		if source == nil || !counts || s.GetBytes() <= most {
			continue
		}
		most = s.GetBytes()
		remedy = fmt.Sprintf("; %s %s/%s retains %s of events for %v, and until its triggers have them: "+
			"to shorten that, run `%s --replace --retention DURATION` with its other settings",
			kind, app, name, setting.Rounded(int64(most)), time.Duration(source.GetRetentionMs())*time.Millisecond,
			state.SourceCommand("create", app, string(kind), name))
	}
	return remedy
}
