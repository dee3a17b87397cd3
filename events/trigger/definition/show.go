package definition

import (
	"encoding/json"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

// Show is the inverse of Parse. Defaults are shown as what they are.
func Show(t *clusterpb.Trigger) wire.Trigger {
	s := wire.TriggerSpec{
		Function: t.GetFunction(), Description: t.GetDescription(), Disabled: t.GetDisabled(), Async: t.GetAsync() != nil,
		Pattern: raw(t.GetPattern()), Prefix: t.GetPrefix(), Suffix: t.GetSuffix(), Changes: t.GetChanges(), Schema: raw(t.GetSchema()),
		Format: t.GetFormat(), Batch: t.GetBatch(), WindowMS: t.GetWindowMs(), InFlight: t.GetInFlight(),
		OnSuccess: destinationText(t.GetOnSuccess()), OnFailure: destinationText(t.GetOnFailure()),
	}
	if t.GetQualifier() != "" {
		s.Function += ":" + t.GetQualifier()
	}
	if f := t.GetSource(); f != nil {
		if field := sourcesOf(&s)[state.SourceKind(f.GetKind())]; field != nil {
			*field = f.GetName()
		}
		if f.GetKind() != string(state.QueueSource) {
			s.Start = startText(t.GetStartUnixMs())
		}
	}
	if f := t.GetSchedule(); f != nil {
		s.Schedule, s.Zone, s.JitterMS = f.GetExpression(), f.GetZone(), f.GetJitterMs()
		s.Misfire, s.NoOverlap, s.Input = f.GetMisfire(), f.GetNoOverlap(), f.GetInput()
	}
	if f := t.GetRoute(); f != nil {
		showRoute(&s, f)
	} else if r := t.GetRetry(); r != nil {
		s.Retry = &wire.Retry{Attempts: r.GetAttempts(), LeastMS: r.GetLeastMs(), MostMS: r.GetMostMs(), MaxAgeMS: r.GetMaxAgeMs()}
	}
	return wire.Trigger{
		App: t.GetApp(), Name: t.GetName(), TriggerSpec: s, Revision: t.GetRevision(),
		Created: date(t.GetCreatedUnixMs()), Updated: date(t.GetUpdatedUnixMs()),
	}
}

func showRoute(s *wire.TriggerSpec, r *clusterpb.Route) {
	s.Route, s.Auth = r.GetPath(), r.GetAuth()
	if r.GetMethod() != "" {
		s.Route = r.GetMethod() + " " + r.GetPath()
	}
	if w := r.GetWebhook(); w != nil {
		s.Webhook = &wire.Webhook{Scheme: w.GetScheme(), Secrets: w.GetSecrets(), Header: w.GetHeader()}
	}
	if c := r.GetCors(); c != nil {
		s.CORS = &wire.CORS{
			Origins: c.GetOrigins(), Methods: c.GetMethods(), Headers: c.GetHeaders(), Expose: c.GetExpose(),
			Credentials: c.GetCredentials(), MaxAgeSeconds: c.GetMaxAgeS(),
		}
	}
	if a := r.GetResponse(); a != nil {
		s.Response = &wire.StaticResponse{Status: a.GetStatus(), Headers: a.GetHeaders(), Body: a.GetBody()}
	}
}

// ParseSource reads a source and fills in the defaults. The state machine checks it.
func ParseSource(key state.SourceKey, s *wire.SourceSpec) *clusterpb.Source {
	return state.SourceWithDefaults(&clusterpb.Source{
		Kind: string(key.Kind), App: string(key.App), Name: key.Name, Description: s.Description,
		KeepMs: s.KeepMS, TtlMs: s.TTLMS, Ordered: s.Ordered, DelayMs: s.DelayMS, LeaseMs: s.LeaseMS, Receives: s.Receives,
	})
}

// ShowSource is the inverse of ParseSource.
func ShowSource(s *clusterpb.Source) wire.Source {
	return wire.Source{
		Kind: s.GetKind(), App: s.GetApp(), Name: s.GetName(),
		SourceSpec: wire.SourceSpec{
			Description: s.GetDescription(), KeepMS: s.GetKeepMs(), TTLMS: s.GetTtlMs(), Ordered: s.GetOrdered(),
			DelayMS: s.GetDelayMs(), LeaseMS: s.GetLeaseMs(), Receives: s.GetReceives(),
		},
		Revision: s.GetRevision(), Created: date(s.GetCreatedUnixMs()), Updated: date(s.GetUpdatedUnixMs()),
	}
}

func raw(text string) json.RawMessage {
	if text == "" {
		return nil
	}
	return json.RawMessage(text)
}

func destinationText(d *clusterpb.Destination) string {
	switch d.GetKind() {
	case "":
		return ""
	case "url":
		return d.GetName()
	}
	return d.GetKind() + "/" + d.GetName()
}

func startText(ms int64) string {
	switch ms {
	case 0:
		return startNow
	case 1:
		return startAll
	}
	return date(ms).Format(time.RFC3339Nano)
}

func date(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}
