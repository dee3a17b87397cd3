package async

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/plugins"
)

// searchedPages bounds the search for the earlier calls of a series.
const searchedPages = 10

// Resolve returns the version for a series of calls. If earlier, a pattern for [path.Match], matches the IDs
// of finished calls, that is their version. Otherwise it is the one that gets most of the qualifier's calls now.
// It returns plugins.ErrNotFound if the version does not exist.
func (c *Calls) Resolve(ctx context.Context, f state.FunctionKey, qualifier, earlier string) (*state.Version, error) {
	view, err := c.cfg.Fresh(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the versions of %s: %w", f, err)
	}
	if rule := c.cfg.Rules(events.Name(events.KindAsync, string(f.App), string(f.Name))); rule != nil {
		qualifier = cmp.Or(qualifier, rule.Qualifier)
	}
	began, err := c.earlierVersion(ctx, f, earlier)
	if err != nil {
		return nil, err
	}
	if began != 0 {
		qualifier = strconv.FormatUint(began, 10)
	}
	const median = 0.5
	v, err := view.Resolve(f.App, f.Name, qualifier, median)
	switch {
	case err != nil && began != 0:
		return nil, plugins.WithMessage(plugins.ErrNotFound, fmt.Sprintf("the run began on version %d of %s, which no longer exists; start a run with a new name", began, f))
	case err != nil:
		return nil, fmt.Errorf("%w %s: %w", plugins.ErrNotFound, f, err)
	}
	return v, nil
}

// earlierVersion returns the version of the latest among the first results whose IDs match, or 0.
func (c *Calls) earlierVersion(ctx context.Context, f state.FunctionKey, pattern string) (uint64, error) {
	if pattern == "" {
		return 0, nil
	}
	prefix, _, _ := strings.Cut(pattern, "*")
	req := &eventspb.RangeRequest{Keyspace: dispatch.ResultKeyspace(string(f.App)), Prefix: prefix, Max: MaxList}
	latest := new(dispatch.Result)
	for range searchedPages {
		page, err := c.cfg.Store.Range(ctx, req)
		if err != nil {
			return 0, fmt.Errorf("list results: %w", err)
		}
		for _, item := range page.GetItems() {
			req.After = item.GetKey()
			if matches, _ := path.Match(pattern, item.GetKey()); !matches { // a malformed pattern matches nothing
				continue
			}
			r, err := dispatch.ReadResult(item)
			if err != nil {
				return 0, err
			}
			if r.Function == string(f.Name) && r.Version != 0 && r.Accepted.After(latest.Accepted) {
				latest = r
			}
		}
		if latest.Version != 0 || !page.GetMore() {
			break
		}
	}
	return latest.Version, nil
}
