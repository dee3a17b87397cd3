package quota

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

// accountOf returns the app or the pattern that pays for an app. A write resolves it only once,
// because an admin may change it before the write ends.
func (q *Quotas) accountOf(app string) string {
	return string(q.cfg.View().Account(state.AppName(app)))
}

// Limit returns the quota of an app's account in bytes.
func (q *Quotas) Limit(app string) uint64 {
	return cmp.Or(q.cfg.View().Limits(state.AppName(app)).GetStorageBytes(), q.cfg.Default)
}

// Stored measures the bytes of all accounts.
func (q *Quotas) Stored(ctx context.Context) (map[string]uint64, error) {
	sizes, err := q.cfg.Broker.Sizes(ctx, "*")
	if err != nil {
		return nil, err
	}
	stored := map[string]uint64{}
	for name, size := range sizes {
		_, app, _, _ := events.Split(name)
		stored[q.accountOf(app)] += size
	}
	for _, app := range q.cfg.View().Apps() {
		if name := string(app.Name); q.accountOf(name) == name {
			stored[name] += q.usageOf(name, nil).CodeBytes
		}
	}
	return stored, nil
}

// Usage measures what an app stores, or all apps that use a pattern's account.
func (q *Quotas) Usage(ctx context.Context, app string) (*wire.Storage, error) {
	sizes, err := q.sizes(ctx, app)
	if err != nil {
		return nil, err
	}
	return q.usageOf(app, sizes), nil
}

// sizes omits the apps that match a pattern but have another account.
func (q *Quotas) sizes(ctx context.Context, app string) (map[string]uint64, error) {
	sizes, err := q.cfg.Broker.Sizes(ctx, app)
	if _, isPattern := state.AppName(app).Prefix(); isPattern {
		maps.DeleteFunc(sizes, func(name string, _ uint64) bool {
			_, owner, _, _ := events.Split(name)
			return q.accountOf(owner) != app
		})
	}
	return sizes, err
}

func (q *Quotas) usageOf(app string, sizes map[string]uint64) *wire.Storage {
	u := &wire.Storage{QuotaBytes: q.Limit(app)}
	view := q.cfg.View()
	code := map[string]codeSize{}
	for member := range view.Sharing(state.AppName(app)) {
		maps.Copy(code, deployed(view, string(member)))
	}
	for _, size := range code {
		u.CodeBytes += size.stored + size.unpacked
	}
	u.UsedBytes = u.CodeBytes
	for name, size := range sizes {
		u.UsedBytes += size
		switch kind, _, _, _ := events.Split(name); kind {
		case events.KindCode:
			u.CodeBytes += size
		case events.KindBucket, events.KindUpload:
			u.ObjectBytes += size
		case events.KindTable, events.KindToken:
			u.TableBytes += size
		case events.KindTopic, events.KindBus, events.KindStream:
			u.StreamBytes += size
		case events.KindResult, events.KindProgress, events.KindAlias:
			u.ResultBytes += size
		default:
			u.QueueBytes += size
		}
	}
	return u
}

// ResultRemedy returns the beginning of a remedy for a full account, or "" if results take less than a tenth of what it uses.
func ResultRemedy(account string, results, used uint64) string {
	if results == 0 || results < used/10 {
		return ""
	}
	if _, isPattern := state.AppName(account).Prefix(); isPattern {
		account = "APP"
	}
	return fmt.Sprintf("the results of calls take %s: delete them with `covey invocation delete --app %s --status succeeded`, "+
		"and keep fewer with a shorter `resultRetention` in covey.yaml; otherwise, ", setting.Rounded(int64(results)), account)
}
