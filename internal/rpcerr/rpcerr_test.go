package rpcerr

import (
	"errors"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestCodecKeepsPriorityHintAndDomain(t *testing.T) {
	t.Parallel()
	unknown, unavailable := errors.New("outcome unknown"), errors.New("unavailable")
	c := Codec{"a", []Kind{{"UNKNOWN", codes.Aborted, unknown}, {NotLeader, codes.Unavailable, unavailable}}}
	hint := &NotLeaderError{Leader: "n7"}

	got := c.FromStatus(c.ToStatus(hint))
	if e, ok := errors.AsType[*NotLeaderError](got); !ok || e.Leader != "n7" || !errors.Is(got, unavailable) {
		t.Errorf("the leader hint became %#v", got)
	}
	both := errors.Join(hint, unknown)
	if got := c.FromStatus(c.ToStatus(both)); !errors.Is(got, unknown) || errors.Is(got, unavailable) || got.Error() != both.Error() {
		t.Errorf("got %#v, want only the first kind, with the original text", got)
	}
	other := Codec{"b", c.Kinds}
	if got := other.FromStatus(c.ToStatus(unknown)); errors.Is(got, unknown) || status.Code(got) != codes.Aborted {
		t.Errorf("another service's error became %#v", got)
	}
}

func TestUnlistedErrorKeepsItsCodeButShowsOnlyItsMessage(t *testing.T) {
	t.Parallel()
	got := Codec{}.FromStatus(status.Error(codes.Unavailable, "connection reset"))
	if got.Error() != "connection reset" || status.Code(got) != codes.Unavailable {
		t.Errorf("got %q with the code %v", got, status.Code(got))
	}
}
