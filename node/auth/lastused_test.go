package auth_test

import (
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/node/auth"
)

func TestABusyTokenIsRecordedOncePerInterval(t *testing.T) {
	t.Parallel()
	c, secret := statetest.New(t), auth.NewToken("cafe")
	hash := auth.HashOf(secret)
	c.Do(&clusterpb.Command{Op: &clusterpb.Command_PutToken{PutToken: &clusterpb.PutToken{Token: &clusterpb.Token{
		Id: "t", Hash: hash[:], Kind: clusterpb.TokenKind_TOKEN_KIND_API, Scopes: []clusterpb.Scope{clusterpb.Scope_SCOPE_READ},
	}}}})
	d, start, writes := auth.NewDirectory(c.View, auth.NewSecret()), time.Now().Add(-2*time.Hour), 0
	for second := range 3600 {
		now := start.Add(time.Duration(second) * time.Second)
		if _, err := auth.Authenticate(d, "Bearer "+secret, now); err != nil {
			t.Fatal(err)
		}
		if uses := d.Uses.Pending(); len(uses) > 0 && second%10 == 0 {
			c.Do(&clusterpb.Command{Op: &clusterpb.Command_TouchTokens{TouchTokens: &clusterpb.TouchTokens{
				Uses: []*clusterpb.TokenUse{{Id: "t", UnixMs: uses["t"].UnixMilli()}},
			}}})
			d.Uses.Committed(uses)
			writes++
		}
	}
	if writes != 12 {
		t.Errorf("%d writes in an hour, want 12", writes)
	}
}
