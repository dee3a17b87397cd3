package rest

import (
	"errors"
	"testing"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestClassesDecideWhetherToResend(t *testing.T) {
	t.Parallel()
	unknown := errdefs.ErrOutcomeUnknown
	for _, c := range []struct {
		err    error
		status int
		code   wire.Code
		resend wire.Resend
	}{
		{errors.Join(cluster.ErrNoLeader, raftgroup.ErrNoQuorum), 503, wire.CodeNoQuorum, wire.ResendSafe},
		{errors.Join(cluster.ErrNoLeader, cluster.ErrUnknownNode), 503, wire.CodeNoQuorum, wire.ResendSafe},
		{events.ErrUnavailable, 503, wire.CodeNoQuorum, wire.ResendSafe},
		{blob.ErrBusy, 429, wire.CodeOverloaded, wire.ResendSafe},
		{errors.Join(unknown, raftgroup.ErrNoQuorum), 503, wire.CodeNoQuorum, wire.ResendIfIdempotent},
		{errors.Join(unknown, cluster.ErrNoLeader), 503, wire.CodeNoQuorum, wire.ResendIfIdempotent},
		{errors.Join(unknown, errdefs.ErrOverloaded), 503, wire.CodeUnavailable, wire.ResendIfIdempotent},
		{errors.Join(unknown, errdefs.ErrDiskFull), 503, wire.CodeUnavailable, wire.ResendIfIdempotent},
		{&blob.NotDurableError{Causes: []error{blob.ErrBusy}}, 503, wire.CodeUnavailable, wire.ResendIfIdempotent},
		{&blob.NotDurableError{Causes: []error{blob.ErrNoSpace}}, 507, wire.CodeUnavailable, wire.ResendNo},
		{events.ErrLeaseLost, 409, wire.CodeConflict, wire.ResendNo},
		{errdefs.New(errdefs.ErrNotFound, "no such widget"), 404, wire.CodeNotFound, wire.ResendNo},
	} {
		if o := FailureOf(c.err); o.Status != c.status || o.Code != c.code || o.Resend != c.resend || (o.retryAfter > 0) != (c.resend != wire.ResendNo) {
			t.Errorf("%v: got %+v, want %d, %s and %s", c.err, o, c.status, c.code, c.resend)
		}
	}
}
