// Package lost names the data whose blobs no node has, and discards it on request.
//
// The blob store knows only digests. This package finds what references them in the replicated
// state and in the event store.
package lost

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// maxNames limits a list, of which each entry can take a kilobyte.
	maxNames = 50_000
	// searchBatch is the number of digests that one search of the event store looks for.
	searchBatch = 30_000
)

// Search is Referrers of the broker or of an event store.
type Search func(context.Context, *eventspb.ReferrersRequest) (*eventspb.ReferrersResponse, error)

// entry is something that references a blob. It has a version or a referrer, or neither.
type entry struct {
	wire.LostData
	version  *state.Version
	referrer *eventspb.Referrer
}

// Names lists what references some blobs, in order and up to 50,000 names. It reads the whole event
// store unless digests is empty.
func Names(ctx context.Context, view *state.View, search Search, digests []blob.Digest) (wire.LostReport, error) {
	entries, more, err := find(ctx, view, search, digests)
	report := wire.LostReport{Items: []wire.LostData{}, More: more}
	for _, e := range entries {
		report.Items = append(report.Items, e.LostData)
	}
	return report, err
}

func find(ctx context.Context, view *state.View, search Search, digests []blob.Digest) (found []entry, more bool, err error) {
	found = inState(view, digests)
	for batch := range slices.Chunk(digests, searchBatch) {
		req := &eventspb.ReferrersRequest{}
		for _, d := range batch {
			req.Blobs = append(req.Blobs, strings.TrimPrefix(d.String(), blob.DigestPrefix))
		}
		for next := true; next && !more; more = len(found) > maxNames {
			res, err := search(ctx, req)
			if err != nil {
				return nil, false, err
			}
			for _, r := range res.GetReferrers() {
				found = append(found, entry{LostData: describe(r), referrer: r})
			}
			req.From = res.GetNext()
			next = len(res.GetNext()) > 0
		}
	}
	order := func(a, b entry) int {
		return cmp.Or(cmp.Compare(a.App, b.App), cmp.Compare(a.In, b.In), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name),
			cmp.Compare(a.referrer.GetNumber(), b.referrer.GetNumber()))
	}
	slices.SortFunc(found, order)
	found = slices.CompactFunc(found, func(a, b entry) bool { return order(a, b) == 0 }) // an object can lack several pieces
	return found[:min(len(found), maxNames)], more, nil
}

// kindPackages marks a version's list of packages, which can be made again from its code.
const kindPackages = "package list"

// inState finds the references in the replicated state.
func inState(view *state.View, digests []blob.Digest) (found []entry) {
	wanted := map[string]bool{}
	for _, d := range digests {
		wanted[d.String()] = true
	}
	add := func(e entry, digests ...string) bool {
		i := slices.IndexFunc(digests, func(d string) bool { return wanted[d] })
		if i >= 0 {
			e.Digest = digests[i]
			found = append(found, e)
		}
		return i >= 0
	}
	for _, f := range view.StoredFunctions("") {
		for _, v := range f.Versions {
			e := entry{version: v, LostData: wire.LostData{Kind: "code", App: string(f.App), In: "function/" + string(f.Name), Name: fmt.Sprint("version ", v.Key.Number)}}
			if f.Aliased(v.Key.Number) {
				e.Remedy = "an alias points to it; deploy the function again, move the alias or delete the function"
			}
			if !add(e, state.CodeDigests(v.Config)...) {
				e.Kind = kindPackages
				e.Remedy = ""
				add(e, v.Config.GetInventory())
			}
		}
	}
	add(entry{LostData: wire.LostData{Kind: "AWS SDK", Remedy: "run `covey runtime aws-sdk install`"}}, view.SharedLayer().GetDigest(), view.SharedLayer().GetInventory())
	for _, r := range view.Runtimes() {
		lost := wire.LostData{Kind: "runtime", Name: r.GetName(), Remedy: "run `covey runtime install " + r.GetName() + "`"}
		add(entry{LostData: lost}, slices.Concat(state.CodeDigests(r.GetCurrent()), state.CodeDigests(r.GetPrevious()))...)
	}
	for _, index := range slices.Concat(view.Advisories().GetCurrent(), view.Advisories().GetRescanned()) {
		add(entry{LostData: wire.LostData{Kind: "advisories", Remedy: "run `covey advisories update`"}}, index.GetDigest())
	}
	return found
}

// describe names an entry of the event store.
func describe(r *eventspb.Referrer) wire.LostData {
	kind, app, name, _ := events.Split(r.GetKeyspace() + r.GetQueue() + r.GetStream()) // the store has no other names
	d := wire.LostData{App: app, In: string(kind) + "/" + name, Name: r.GetKey(), Digest: blob.DigestPrefix + r.GetBlob()}
	switch {
	case r.GetDead():
		d.Kind = "dead letter"
	case r.GetQueue() != "":
		d.Kind = "message"
	case r.GetStream() != "":
		d.Kind = "record"
	case kind == events.KindBucket:
		d.Kind = "object"
	case kind == events.KindExecution:
		d.Kind = "execution payload"
		d.In = "function/" + name
		d.Name = path.Base(d.Name)
	case kind == events.KindResult:
		d.Kind = "result"
		d.In = ""
	default: // a part of an object, or code that is not deployed yet
		d.Kind = "upload"
	}
	return d
}
