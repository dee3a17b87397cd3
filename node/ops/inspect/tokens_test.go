package inspect

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

func TestTokensInUseAreReportedBeforeTheyExpire(t *testing.T) {
	t.Parallel()
	now := time.Date(2030, 3, 15, 0, 0, 0, 0, time.UTC)
	token := func(created, used, expires int, kind clusterpb.TokenKind) *state.Token {
		return &state.Token{ID: "T", Kind: kind, Created: now.AddDate(0, 0, created), LastUsed: now.AddDate(0, 0, used), Expires: now.AddDate(0, 0, expires)}
	}
	const api = clusterpb.TokenKind_TOKEN_KIND_API
	for name, tc := range map[string]struct {
		token *state.Token
		want  string
	}{
		"in two weeks":    {token(-76, 0, 14, api), "token T (no description) expires at 2030-03-29"},
		"access key":      {token(-76, -31, 1, clusterpb.TokenKind_TOKEN_KIND_ACCESS_KEY), "--kind aws-key"},
		"just expired":    {token(-91, -1, -1, api), "expired at"},
		"later":           {token: token(-75, 0, 15, api)},
		"no longer used":  {token: token(-76, -40, 14, api)},
		"never used":      {token: &state.Token{Kind: api, Expires: now.Add(time.Hour)}},
		"never expires":   {token: &state.Token{Kind: api, LastUsed: now}},
		"long expired":    {token: token(-98, -8, -8, api)},
		"temporary, over": {token: token(-2, -1, -1, api)},
		"join token":      {token: token(0, 0, 1, clusterpb.TokenKind_TOKEN_KIND_JOIN)},
	} {
		got := tokenProblems([]*state.Token{tc.token}, now)
		if (len(got) == 0) != (tc.want == "") || len(got) > 0 && !strings.Contains(got[0].String(), tc.want) {
			t.Errorf("%s: got %v, want %q", name, got, tc.want)
		}
	}
	got := tokenProblems(slices.Repeat([]*state.Token{token(-76, 0, 14, api)}, 100), now)
	if len(got) != maxTokenAlerts+1 || !strings.HasPrefix(got[maxTokenAlerts].Text, "95 more") {
		t.Errorf("100 tokens give %v", got)
	}
}
