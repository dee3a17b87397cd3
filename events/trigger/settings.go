package trigger

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/pattern"
	"github.com/covey-dev/covey/events/schema"
	"github.com/covey-dev/covey/internal/setting"
)

// This file declares the settings that several kinds share.

// The default of maxBackoff is longer unless attempts is set, so that the default attempts span hours.
const defaultMaxBackoff, patientMaxBackoff = 2 * setting.Minute, setting.Hour

// maxBody bounds a payload that is stored in a trigger.
const maxBody = 64 << 10

func duration(ms *uint64) *setting.Millis { return (*setting.Millis)(ms) }

func descriptionSetting(text *string) setting.Setting {
	return setting.Setting{Name: "description", Value: text, Help: "free-form description"}
}

// retention declares the one setting that all sources with a stream have.
func retention(byDefault string) func(*clusterpb.Source) setting.List {
	return func(s *clusterpb.Source) setting.List {
		return setting.List{{
			Name: "retention", Value: duration(&s.RetentionMs), Default: byDefault, Min: setting.Second, Max: 365 * setting.Day,
			Help: "how long events are retained for reading and replay",
		}}
	}
}

// commonSettings apply to every trigger.
func commonSettings(t *clusterpb.Trigger) setting.List {
	return setting.List{
		{Name: "schema", Value: (*setting.JSON)(&t.Schema), Validate: schema.Check, Help: "JSON Schema that each event must satisfy"},
		{Name: "paused", Value: &t.Paused, Help: "create the trigger in the paused state"},
		descriptionSetting(&t.Description),
	}
}

func formatSetting(t *clusterpb.Trigger) setting.Setting {
	return setting.Setting{
		Name: "format", Value: &t.Format, Default: "auto", Choices: []string{"auto", "raw", "lambda", "cloudevents", "google"},
		Help: "event format that the function receives; auto means lambda for the lambda runtime, google for the Functions Framework, and raw otherwise",
	}
}

// consumerSettings apply to triggers that consume messages from a source.
func consumerSettings(t *clusterpb.Trigger) setting.List {
	return append(setting.List{
		{Name: "pattern", Value: (*setting.JSON)(&t.Pattern), Validate: checkPattern, Help: "EventBridge pattern that an event must match"},
		{Name: "batch", Value: &t.Batch, Default: "1", Min: 1, Max: 10_000, Help: "maximum number of events per call"},
		{Name: "window", Value: duration(&t.WindowMs), Max: 5 * setting.Minute, Help: "how long to wait for a batch to fill"},
		formatSetting(t),
	}, deliverySettings(t)...)
}

func envelopeSetting(t *clusterpb.Trigger) setting.Setting {
	return setting.Setting{Name: "envelope", Value: &t.Envelope, Help: "deliver the document that SNS sends to a queue, or that DynamoDB sends to Kinesis"}
}

// changeSettings apply to triggers whose events are changes to keys.
func changeSettings(t *clusterpb.Trigger) setting.List {
	return append(setting.List{
		{Name: "prefix", Value: &t.Prefix, Help: "match only keys with this prefix"},
		{Name: "suffix", Value: &t.Suffix, Help: "match only keys with this suffix"},
		{Name: "changes", Value: &t.Changes, Choices: []string{"created", "removed"}, Help: "match only these types of change"},
	}, consumerSettings(t)...)
}

// deliverySettings apply to triggers whose events are queued and retried.
func deliverySettings(t *clusterpb.Trigger) setting.List {
	r := cmp.Or(t.Retry, new(clusterpb.Retry))
	t.Retry = r
	return setting.List{
		{Name: "maxConcurrency", Value: &t.MaxConcurrency, Min: 1, Max: 1_000_000, Help: "maximum number of events in progress across the cluster"},
		{Name: "adaptive", Value: &t.Adaptive, Help: "let a window find out how many calls may run, which is the default; with false, maxConcurrency alone decides"},
		{Name: "attempts", Value: &r.Attempts, Min: 1, Max: 1000, Help: "number of attempts before an event is dead-lettered; by default 12, but 3 for timeouts, crashes, jobs and schedules"},
		{Name: "minBackoff", Value: duration(&r.MinBackoffMs), Default: "10s", Max: setting.Day, Help: "minimum delay before a retry"},
		{Name: "maxBackoff", Value: duration(&r.MaxBackoffMs), Max: setting.Day, Help: "maximum delay before a retry; by default 1h, or 2m if attempts is set"},
		{Name: "maxAge", Value: duration(&r.MaxAgeMs), Max: 365 * setting.Day, Help: "how long an event is retried after its first attempt, or an asynchronous call after it was accepted; by default 6h, without the time that it waits for its turn"},
		{Name: "onSuccess", Value: destinationValue(&t.OnSuccess), Help: "destination for a record of each processed event: KIND/NAME or a URL"},
		{Name: "onFailure", Value: destinationValue(&t.OnFailure), Help: "destination for a record of each failed event: KIND/NAME or a URL"},
		{Name: "deadLetter", Value: destinationValue(&t.DeadLetter), Help: "where failed events go instead of the trigger's own dead letters: queue/NAME or topic/NAME"},
	}
}

// isFixedPool reports whether the trigger's maxConcurrency replaces its window.
func isFixedPool(t *clusterpb.Trigger) bool { return t.Adaptive != nil && !t.GetAdaptive() }

// checkDelivery checks the rules that involve several shared settings.
func checkDelivery(t *clusterpb.Trigger) error {
	forwards := t.GetReceiver() != "" || t.GetTarget() != nil
	if forwards && (t.GetRoute() != nil || t.GetAsync() != nil) {
		return fmt.Errorf("%s can receive events only from a source or a schedule", Target(t))
	}
	if to := t.GetDeadLetter(); to != nil {
		if to.GetKind() != "queue" && to.GetKind() != "topic" {
			return errors.New("deadLetter must be queue/NAME or topic/NAME; for other destinations, use onFailure")
		}
		if to.GetKind() == t.GetSource().GetKind() && to.GetName() == t.GetSource().GetName() {
			return errors.New("deadLetter is the trigger's own source; name another queue")
		}
	}
	if t.GetFormat() == "google" && !hasGoogleFormat(t) {
		return errors.New("format google needs a topic, a bucket or a table, and has no batches")
	}
	if t.GetRoute().GetPayload() != "" && t.GetFormat() != "auto" && t.GetFormat() != "lambda" {
		return fmt.Errorf("payload applies to format lambda, not %s", t.GetFormat())
	}
	if t.GetEnvelope() && t.GetFormat() != "auto" {
		return fmt.Errorf("envelope replaces the format %s; remove one of them", t.GetFormat())
	}
	if isFixedPool(t) && t.GetMaxConcurrency() == 0 {
		return errors.New("with adaptive false, only maxConcurrency limits the calls; set it")
	}
	if t.GetWindowMs() != 0 && t.GetBatch() < 2 {
		return errors.New("a window has no effect on single events: set batch to 2 or more")
	}
	if r := t.GetRetry(); r.GetMaxBackoffMs() < r.GetMinBackoffMs() {
		return fmt.Errorf("the maximum backoff (%v) is less than the minimum (%v)", millis(r.GetMaxBackoffMs()), millis(r.GetMinBackoffMs()))
	}
	return nil
}

// envelope lists the top-level fields of the events that patterns match.
var envelope = []string{"version", "id", "detail-type", "source", "account", "time", "region", "resources", "detail", "key"}

// checkPattern validates a pattern. It also rejects payload fields outside "detail", a
// common mistake that would silently match nothing.
func checkPattern(text string) error {
	if _, err := pattern.Parse([]byte(text)); err != nil {
		return err
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal([]byte(text), &fields); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if name != "$or" && !slices.Contains(envelope, name) {
			return fmt.Errorf(`an event has no field %q: its content is under "detail", as in {"detail": {%q: …}}`, name, name)
		}
	}
	return nil
}

func startSetting(t *clusterpb.Trigger) setting.Setting {
	get := func() string {
		switch t.GetStartUnixMs() {
		case 0:
			return "now"
		case 1:
			return "all"
		}
		return time.UnixMilli(t.GetStartUnixMs()).UTC().Format(time.RFC3339Nano)
	}
	set := func(text string) (err error) {
		t.StartUnixMs, err = ParseStart(text)
		return err
	}
	return setting.Setting{Name: "start", Value: setting.Text{Get: get, Set: set}, Default: "now", Help: "where the subscription starts: now, all or an RFC 3339 time"}
}

// ParseStart parses a subscription's starting point for Trigger.StartUnixMs.
func ParseStart(text string) (unixMs int64, err error) {
	switch text {
	case "", "now":
		return 0, nil
	case "all":
		return 1, nil
	}
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return 0, fmt.Errorf("%q is not now, all or a time such as 2026-12-24T18:00:00Z", text)
	}
	return max(at.UnixMilli(), 1), nil
}

func destinationValue(to **clusterpb.Destination) setting.Text {
	get := func() string {
		if kind := (*to).GetKind(); kind != "" && kind != "url" {
			return kind + "/" + (*to).GetName()
		}
		return (*to).GetName()
	}
	set := func(text string) error {
		kind, name, _ := strings.Cut(text, "/")
		if kind == "https:" || kind == "http:" {
			if u, err := url.Parse(text); err != nil || u.Host == "" {
				return errors.New("the URL must have a host")
			} else if u.User != nil || u.RawQuery != "" || tokenLike.MatchString(u.Path) {
				return errors.New("a URL is stored unencrypted, so it must have no password, query or token; " +
					"seal it with `covey connection create`, and write connection/NAME here")
			}
			kind = "url"
			name = text
		} else if name == "" || !slices.Contains([]string{"function", "queue", "topic", "bus", "stream", "connection"}, kind) {
			return fmt.Errorf("%q: want function/NAME, queue/NAME, topic/NAME, bus/NAME, stream/NAME, connection/NAME or a URL", text)
		}
		*to = &clusterpb.Destination{Kind: kind, Name: name}
		return nil
	}
	return setting.Text{Get: get, Set: set}
}

// tokenLike matches the keys and UUIDs that services such as Slack put in the paths of webhooks.
var tokenLike = regexp.MustCompile(`[A-Za-z0-9]{20}|[0-9a-f]{8}-[0-9a-f]{4}-`)
