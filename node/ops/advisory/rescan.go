package advisory

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// Bus is the name of the bus on which an app receives new vulnerabilities, if it has one.
	Bus = "advisories"
	// maxInEvent limits the vulnerabilities in an event.
	maxInEvent = 50
	// A rescan retries its failed versions for about ten minutes, and then gives them up.
	retryDelay  = 15 * time.Second
	maxAttempts = 40
)

// Control reads and writes the replicated state.
type Control interface {
	View() *state.View
	// Changed returns a channel that is closed at the next change.
	Changed() <-chan struct{}
	Propose(ctx context.Context, cmd *clusterpb.Command) (*clusterpb.Result, error)
}

// Publisher publishes events.
type Publisher interface {
	Publish(ctx context.Context, to state.SourceKey, all ...publish.Event) ([]*eventspb.Receipt, error)
}

// Watch rescans the aliased versions whenever the advisories change, until ctx is done. Run it
// on the leader. The state records each finished rescan, so a new leader repeats only an
// unfinished one.
func (s *Scanner) Watch(ctx context.Context, control Control, publisher Publisher) {
	for ctx.Err() == nil {
		changed := control.Changed() // before View, so that no change is missed
		data := control.View().Advisories()
		var again <-chan time.Time
		if !slices.EqualFunc(data.GetCurrent(), data.GetRescanned(), func(a, b *clusterpb.AdvisoryIndex) bool { return proto.Equal(a, b) }) {
			s.rescan(ctx, control, publisher, data)
			done := &clusterpb.Advisories{Rescanned: data.GetCurrent()}
			if ctx.Err() != nil {
				return
			} else if _, err := control.Propose(ctx, &clusterpb.Command{Op: &clusterpb.Command_PutAdvisories{PutAdvisories: done}}); err != nil {
				s.log.Warn().Err(err).Msg("rescan was not recorded and will be repeated")
				changed = nil
				again = time.After(retryDelay)
			}
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-again:
		}
	}
}

// rescan reports on each aliased version once. It ends with a pass that finds none left, so
// it includes versions that were deployed meanwhile.
func (s *Scanner) rescan(ctx context.Context, control Control, publisher Publisher, data *clusterpb.Advisories) {
	done := map[state.VersionKey]bool{}
	for attempt := 1; attempt <= maxAttempts; attempt++ {
		view := control.View()
		before := len(done)
		var failed error
		for _, f := range view.Functions("") {
			for _, v := range f.Versions {
				if !f.Aliased(v.Key.Number) || done[v.Key] || ctx.Err() != nil {
					continue
				}
				if err := s.report(ctx, view, v, data, publisher); err != nil {
					failed = fmt.Errorf("%s: %w", v.Key, err)
				} else {
					done[v.Key] = true
				}
			}
		}
		switch {
		case ctx.Err() != nil || failed == nil && len(done) == before:
			return
		case failed != nil && attempt == maxAttempts:
			s.log.Error().Err(failed).Msg("rescan gave up on some versions; run `covey advisories scan`")
		case failed != nil:
			select {
			case <-ctx.Done():
			case <-time.After(retryDelay):
			}
		}
	}
}

// report logs and publishes the vulnerabilities that the current data adds to a version.
func (s *Scanner) report(ctx context.Context, view *state.View, v *state.Version, data *clusterpb.Advisories, publisher Publisher) error {
	scan, err := s.scan(ctx, view, v.Key, v.Config, data.GetCurrent())
	if err != nil || len(scan.Vulnerabilities) == 0 {
		return err
	}
	// If the earlier data is lost, everything counts as new.
	earlier, _ := s.scan(ctx, view, v.Key, v.Config, data.GetRescanned())
	scan.Vulnerabilities = added(earlier.Vulnerabilities, scan.Vulnerabilities)
	if len(scan.Vulnerabilities) == 0 {
		return nil
	}
	count := len(scan.Vulnerabilities)
	worst := scan.Vulnerabilities[0]
	scan.Vulnerabilities = scan.Vulnerabilities[:min(count, maxInEvent)]
	scan.Omitted = max(count-maxInEvent, 0)
	body, _ := json.Marshal(struct { // it holds only strings and numbers
		Severity string `json:"severity"`
		*wire.Scan
	}{worst.Severity, scan})
	// A repeated rescan yields the same id.
	sum := sha256.Sum256(fmt.Append(nil, v.Key, Status(data.GetCurrent(), time.Time{}), string(body)))
	id := fmt.Sprintf("%x", sum[:16])
	ctx, cancel := context.WithTimeout(events.WithoutQuota(ctx), jobTimeout)
	defer cancel()
	_, err = publisher.Publish(ctx, state.SourceKey{Kind: state.BusSource, App: v.Key.App, Name: Bus}, publish.Event{
		ID: id, Dedup: id, ContentType: "application/json", Body: body,
		Own:        true,
		Attributes: map[string]string{events.AttrSource: "covey.advisories", events.AttrType: "VulnerabilitiesFound", events.AttrSubject: v.Key.String()},
	})
	if err != nil && !errors.Is(err, publish.ErrNoSource) {
		return err
	}
	s.log.Warn().Str("function", v.Key.String()).Int("count", count).Stringer("worst", worst).Msg("new vulnerabilities")
	return nil
}

// added returns the vulnerabilities without an exception that are new, or more severe than
// before. An advisory that only gains another name is not new.
func added(before, after []wire.Vulnerability) []wire.Vulnerability {
	type key struct{ ecosystem, name, version, id string }
	known := map[key]int{}
	for _, v := range before {
		for _, id := range names(v) {
			known[key{v.Ecosystem, v.Package, v.Version, id}] = urgency(v)
		}
	}
	return slices.DeleteFunc(after, func(v wire.Vulnerability) bool {
		return v.Exception != nil || slices.ContainsFunc(names(v), func(id string) bool {
			was, ok := known[key{v.Ecosystem, v.Package, v.Version, id}]
			return ok && was >= urgency(v)
		})
	})
}
