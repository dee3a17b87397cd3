package keys

import (
	"errors"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/auth"
)

func TestANonVoterOpensOnlyWhatItsWorkNeeds(t *testing.T) {
	t.Parallel()
	c := statetest.New(t)
	c.Node("a")
	for _, name := range []string{"USED", "OTHER"} {
		c.Do(state.Put(&clusterpb.Secret{App: "shop", Name: name, Sealed: []byte("first")}))
	}
	c.Deploy("shop", "f", &clusterpb.VersionConfig{Secrets: []string{"USED"}})
	var v Vault
	may := func(node state.NodeID, name string) bool { return v.mayOpen(c.View(), nil, node, name, nil) }
	const used = state.SealedSecret + "shop/USED"
	for name, want := range map[string]bool{
		used:                                       true,
		state.SealedSecret + "shop/OTHER":          false,
		state.SealedSecret + "blog/USED":           false,
		state.SealedSecret + "/USED":               false,
		state.SealedACME + "ca/challenge_tokens/x": true,
		state.SealedACME + "ca/users/key":          false,
		auth.SealName("key"):                       false,
	} {
		if may("a", name) != want {
			t.Errorf("%s: want %t", name, want)
		}
	}
	end := v.Lend("b", c.View().Function("shop", "f").Newest())
	if !may("b", used) || may("c", used) {
		t.Error("a loan must count for its node, and for no other")
	}
	end()
	if may("b", used) {
		t.Error("the loan has not ended")
	}
}

func TestAPrivateKeyIsRefusedAsARecipientAndNotQuoted(t *testing.T) {
	t.Parallel()
	err := CheckRecipients([]string{"AGE-SECRET-KEY-1QQQ"})
	if !errors.Is(err, errdefs.ErrInvalid) || strings.Contains(err.Error(), "QQQ") {
		t.Errorf("got %v", err)
	}
}
