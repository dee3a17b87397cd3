package scheduler

import (
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state/statetest"
)

func TestDeletedVersionsAreForgottenAfterTheirCalls(t *testing.T) {
	t.Parallel()
	c, cfg := statetest.New(t), DefaultConfig()
	c.Deploy("shop", "cart", &clusterpb.VersionConfig{})
	cfg.Self = "n1"
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	hash := c.View().Function("shop", "cart").Versions[0].Hash
	stored, deleted, running := s.function(hash), s.function(1), s.function(2)
	running.sent = 1
	s.ForgetDeleted(c.View())
	if s.function(hash) != stored || s.function(2) != running {
		t.Error("the scheduler forgot a version that is in use")
	}
	if s.function(1) == deleted {
		t.Error("the scheduler remembers a deleted version")
	}
}
