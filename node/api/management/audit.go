package management

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// Audit serves the audit log.
type Audit struct{}

// Routes returns the endpoint of the audit log.
func (s Audit) Routes() []rest.Route {
	return []rest.Route{
		// Audit returns a page of the audit log, newest first. A token that is limited to an app sees only that app's
		// records.
		{
			Method: "GET", Path: "/v1/audit", Action: auth.Read, On: rest.OnVisible, Handle: s.list,
			Out: wire.AuditRecords{}, Params: "app actor object audit.contains outcome before since until limit",
		},
	}
}

// list serves GET /v1/audit, newest first.
func (Audit) list(c *rest.Request) error {
	in := c.Query()
	q := wire.AuditQuery{
		App: cmp.Or(in.Get("app"), string(c.Caller.App)), Actor: in.Get("actor"), Object: in.Get("object"), Text: strings.ToLower(in.Get("contains")),
		Outcome: in.OneOf("outcome", state.AuditOK, state.AuditRefused, state.AuditDenied, state.AuditFailed),
		Limit:   in.Int("limit", 100, 1, wire.MaxAuditPage), Before: in.Uint("before"),
		Since: in.Time("since"), Until: in.Time("until"),
	}
	if err := c.Caller.Allows(auth.Read, state.AppName(q.App)); err != nil {
		return err
	}
	if in.Err != nil {
		return in.Err
	}
	view := c.View()
	var after uint64
	if c.Caller.App != "" { // an earlier app of the same name may have had another owner
		deletions := view.Audit(func(r *clusterpb.AuditRecord) bool {
			return r.GetAction() == "delete" && r.GetOutcome() == state.AuditOK && r.GetObject() == "app/"+q.App
		})
		if len(deletions) > 0 {
			after = deletions[0].GetSeq()
		}
	}
	records := view.Audit(func(r *clusterpb.AuditRecord) bool { return r.GetSeq() > after && auditMatches(&q, r) })
	names := map[state.NodeID]string{}
	for _, gone := range view.Tombstones() {
		names[gone.ID] = gone.Name
	}
	named := map[string]state.NodeID{}
	for _, m := range view.Members() {
		if other, taken := named[m.Name]; taken { // a node chooses its own name, and must not pass for another
			delete(names, other)
		} else {
			names[m.ID] = m.Name
			named[m.Name] = m.ID
		}
	}
	out := wire.AuditRecords{Items: []wire.AuditRecord{}, More: len(records) > q.Limit}
	for _, r := range records[:min(len(records), q.Limit)] {
		a := r.GetActor()
		out.Items = append(out.Items, wire.AuditRecord{
			Seq: r.GetSeq(), Time: time.UnixMilli(r.GetTimeUnixMs()).UTC(), Actor: cmp.Or(a.GetId(), wire.Anonymous), ActorDescription: a.GetDescription(),
			Address: a.GetAddress(), RequestID: a.GetRequestId(), Action: r.GetAction(), App: r.GetApp(), Object: r.GetObject(),
			Detail: r.GetDetail(), Outcome: r.GetOutcome(), Reason: r.GetReason(), Suppressed: r.GetSuppressed(),
			Unverified: a.GetUnverified(), Node: r.GetNode(), NodeName: names[state.NodeID(r.GetNode())],
		})
	}
	return c.Reply(http.StatusOK, out)
}

func auditMatches(q *wire.AuditQuery, r *clusterpb.AuditRecord) bool {
	a := r.GetActor()
	at := time.UnixMilli(r.GetTimeUnixMs())
	who := within(cmp.Or(a.GetId(), wire.Anonymous), q.Actor) || a.GetDescription() == q.Actor
	inApp := q.App == "" || q.App == r.GetApp()
	hasOutcome := q.Outcome == "" || q.Outcome == r.GetOutcome()
	what := inApp && hasOutcome && within(r.GetObject(), q.Object)
	inPeriod := !at.Before(q.Since) && (q.Until.IsZero() || at.Before(q.Until))
	when := inPeriod && (q.Before == 0 || r.GetSeq() < q.Before)
	// The first use of a feature has only the names of stored fields to show, even in a new cluster.
	internal := r.GetAction() == "upgrade" && r.GetObject() == "cluster" && q.Object == ""
	if !who || !what || !when || internal {
		return false
	}
	if q.Text == "" {
		return true
	}
	_, name, _ := strings.Cut(r.GetObject(), "/")
	texts := []string{
		cmp.Or(a.GetId(), wire.Anonymous), a.GetDescription(), r.GetAction(), r.GetObject(), r.GetDetail(),
		r.GetApp() + "/" + name, r.GetOutcome(), r.GetReason(), a.GetAddress(),
	}
	return strings.Contains(strings.ToLower(strings.Join(texts, " ")), q.Text)
}

// within reports whether name is filter or a part of it, as function/cart:3 is of function/cart
// and of function. An empty filter matches everything.
func within(name, filter string) bool {
	rest, ok := strings.CutPrefix(name, filter)
	whole := rest == "" || rest[0] == '/' || rest[0] == ':'
	return filter == "" || ok && whole
}
