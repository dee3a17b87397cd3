package trigger

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/cloudevent"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

var (
	frameworkCommand = regexp.MustCompile(`\bfunctions[-_]framework\b`)
	signatureFlag    = regexp.MustCompile(`--signature-type[= ]+["']?(\w+)`)
)

// usesFramework reports whether a function runs Google's Functions Framework. In Go that is a library, which only its variable reveals.
func usesFramework(cfg *clusterpb.VersionConfig) bool {
	named := frameworkCommand.MatchString(cfg.GetCommand()) || slices.Contains(state.VariableNames(cfg), "FUNCTION_TARGET")
	return named && runtimeinfo.Of(cfg.GetRuntime()).WebServer
}

// signatureOf returns the signature type that a function's command states, or "". That of the first generation is "event".
func signatureOf(cfg *clusterpb.VersionConfig) string {
	if found := signatureFlag.FindStringSubmatch(cfg.GetCommand()); found != nil {
		return found[1]
	}
	return ""
}

// hasGoogleFormat reports whether t's events can be sent as Google's.
func hasGoogleFormat(t *clusterpb.Trigger) bool { return kindOf(t).google != nil && t.GetBatch() <= 1 }

// google encodes an event as Google Cloud does. A web app gets the binary mode, because the Functions
// Framework converts only that for the first generation. Other receivers have no headers.
func google(t resolved, d *eventspb.Delivery) (*dispatch.Payload, error) {
	e, err := t.kind.google(t, d)
	if err != nil {
		return nil, err
	}
	if !runtimeinfo.Of(configOf(t.view(), t.Trigger).GetRuntime()).WebServer {
		body, err := e.Structured()
		return &dispatch.Payload{Body: body, ContentType: cloudevent.StructuredType}, err
	}
	p := &dispatch.Payload{Body: e.Data, ContentType: e.DataContentType, Asserted: map[asserted.Name]string{}}
	for name, value := range format.GoogleHeaders(e) {
		p.Asserted[asserted.Name(asserted.HeaderPrefix+name)] = value
	}
	return p, nil
}

// storageEvent describes a deleted object as fully as a new one, unlike S3.
func storageEvent(t resolved, d *eventspb.Delivery) (cloudevent.Event, error) {
	c := changeOf(d.GetMessage())
	o := objectOf(t, d, c)
	if c.GetNew() == nil {
		event := o.Event
		o = objectOf(t, d, &eventspb.Change{Key: c.GetKey(), New: c.GetOld()})
		o.Event = event
	}
	return format.CloudStorage(o)
}

func firestoreEvent(t resolved, d *eventspb.Delivery) (cloudevent.Event, error) {
	c := changeOf(d.GetMessage())
	change := format.DocumentChange{
		Change: rowOf(t, d, c), Project: t.GetApp(), Event: cmp.Or(t.GetDocumentEvent(), anyWrite),
		OldTime: time.UnixMilli(c.GetOld().GetModifiedUnixMs()), JSON: signatureOf(configOf(t.view(), t.Trigger)) == "event",
	}
	key, _ := typed.ParseKey(t.changedTable(c).GetKey()) // a plain table has none
	for _, a := range key {
		change.KeyNames = append(change.KeyNames, a.Name)
	}
	return format.Firestore(change)
}

// anyWrite is the value of the setting firestore that selects all changes.
const anyWrite = "written"

// documentChange returns the narrower value of the setting firestore that selects c.
func documentChange(c *eventspb.Change) string {
	switch {
	case c.GetNew() == nil:
		return "deleted"
	case c.GetOld() == nil:
		return "created"
	}
	return "updated"
}

func checkFirestore(t *clusterpb.Trigger) error {
	if cmp.Or(t.GetDocumentEvent(), anyWrite) != anyWrite && len(t.GetChanges()) > 0 {
		return errors.New("firestore and changes both select types of change; remove one of them")
	}
	return nil
}

// checkGoogleEvents refuses the cases in which a function for Google would get events that it does not expect.
func checkGoogleEvents(view *state.View, t *clusterpb.Trigger) error {
	cfg := configOf(view, t)
	if !usesFramework(cfg) || t.GetRoute() != nil || t.GetAsync() != nil {
		return nil
	}
	kind := state.SourceKind(t.GetSource().GetKind())
	signature := signatureOf(cfg)
	isGoogle := Format(view, t) == "google"
	hiddenSignature := signature == "" && slices.Contains(state.VariableNames(cfg), "FUNCTION_SIGNATURE_TYPE")
	switch {
	case !isGoogle && signature == "event":
		return errors.New("format: a function with --signature-type=event sees only Google's events, and would get empty ones; " +
			"use a topic, a bucket or a table, without batch and format, and let other sources send to that topic")
	case !isGoogle && cmp.Or(t.GetFormat(), "auto") == "auto":
		return errors.New("format: the function would get this trigger's events as they are, which one of the first generation sees as empty; " +
			"only a topic, a bucket or a table without batch sends Google's. If that is what you want, set format: raw")
	case isGoogle && kind == state.BucketSource && len(t.GetChanges()) == 0:
		return errors.New("changes: the function would get both new and deleted objects, unlike on Google Cloud; choose created or removed, or list both")
	case isGoogle && kind == state.TableSource && hiddenSignature:
		return errors.New("firestore: the function would get protobuf, which suits only the second generation; " +
			"replace FUNCTION_SIGNATURE_TYPE with --signature-type in the command")
	}
	return nil
}
