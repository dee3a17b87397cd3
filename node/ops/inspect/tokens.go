package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// expiryWarning is how long before a token expires the warning begins, and expiredWarning
	// how long afterwards it ends.
	expiryWarning, expiredWarning = 14 * 24 * time.Hour, 7 * 24 * time.Hour
	// inUse is how recently a token in use was accepted. It covers a monthly job.
	inUse = 35 * 24 * time.Hour
	// maxTokenAlerts limits the tokens that the status names, and maxTokenSeries those in the metrics.
	maxTokenAlerts, maxTokenSeries = 5, 100
)

// expiring returns the API tokens and access keys in use that need replacing, the most urgent first.
func expiring(tokens []*state.Token, now time.Time) (due []*state.Token) {
	for _, t := range tokens {
		left := t.Expires.Sub(now)
		switch {
		case t.Kind == clusterpb.TokenKind_TOKEN_KIND_JOIN, t.Expires.IsZero(), now.Sub(t.LastUsed) > inUse:
		case left > expiryWarning, left < -expiredWarning:
		case left <= 0 && t.Expires.Sub(t.Created) <= expiryWarning: // a temporary token has ended as planned
		default:
			due = append(due, t)
		}
	}
	slices.SortStableFunc(due, func(a, b *state.Token) int { return a.Expires.Compare(b.Expires) })
	return due
}

func tokenProblems(tokens []*state.Token, now time.Time) (all []wire.Alert) {
	due := expiring(tokens, now)
	for i, t := range due {
		if i == maxTokenAlerts {
			return append(all, wire.Alert{
				Severity: wire.Warning, Text: fmt.Sprintf("%d more tokens in use expire within two weeks", len(due)-i), Remedy: "see `covey token list`",
			})
		}
		noun := "token"
		create := "covey token create"
		verb := "expires"
		if t.Kind == clusterpb.TokenKind_TOKEN_KIND_ACCESS_KEY {
			noun = "access key"
			create = create + " --kind aws-key"
		}
		if t.Expired(now) {
			verb = "expired"
		}
		all = append(all, wire.Alert{
			Severity: wire.Warning,
			Text: fmt.Sprintf("%s %s (%.80s) %s at %s, and was last used on %s", noun, t.ID, cmp.Or(t.Description, "no description"),
				verb, t.Expires.UTC().Format(time.RFC3339), t.LastUsed.UTC().Format(time.DateOnly)),
			Remedy: fmt.Sprintf("replace it with `%s`, then run `covey token delete %s`", create, t.ID),
		})
	}
	return all
}

// TokenMetrics returns a collector for the tokens that the status warns of, and the CA that they name.
func (in *Inspector) TokenMetrics() prometheus.Collector {
	count := prometheus.NewDesc("covey_tokens_expiring", "Tokens and access keys in use that expire within two weeks, or have just expired.", nil, nil)
	expiry := prometheus.NewDesc("covey_token_expiry_timestamp_seconds", "When one of the tokens in covey_tokens_expiring expires.", []string{"token"}, nil)
	rotating := prometheus.NewDesc("covey_ca_rotation_unfinished", "1 from `covey cluster ca rotate` until `covey cluster ca rotate --finish`.", nil, nil)
	return prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		unfinished := 0.0
		if in.cluster.View().RotatingCA() {
			unfinished = 1
		}
		out <- prometheus.MustNewConstMetric(rotating, prometheus.GaugeValue, unfinished)
		due := expiring(in.cluster.View().Tokens(), in.cluster.Clock().Now())
		out <- prometheus.MustNewConstMetric(count, prometheus.GaugeValue, float64(len(due)))
		for _, t := range due[:min(len(due), maxTokenSeries)] {
			out <- prometheus.MustNewConstMetric(expiry, prometheus.GaugeValue, float64(t.Expires.Unix()), string(t.ID))
		}
	})
}
