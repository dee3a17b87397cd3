// Package eventbridge publishes to buses through the Amazon EventBridge API.
package eventbridge

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/api/rest"
)

const (
	defaultBus = "default"
	// maxDetail is EventBridge's limit, in bytes.
	maxDetail = 1 << 20
	// maxTime is the start of the year 10000, which RFC 3339 cannot express.
	maxTime = 253402300800
)

// The codes of failed entries, which the model omits.
var (
	errInvalidArgument = aws.Code{Name: "InvalidArgument", Status: http.StatusBadRequest}
	errMalformedDetail = aws.Code{Name: "MalformedDetail", Status: http.StatusBadRequest}
)

var needs = map[string]permission.Action{"PutEvents": permission.Send}

// New returns the service.
func New(publisher *publish.Publisher) *aws.Service {
	return &aws.Service{Model: describe(service{publisher}), Needs: needs, Invalid: aws.ErrValidation}
}

type service struct{ publisher *publish.Publisher }

// putEvents commits once per bus, and reports failures per entry.
func (s service) putEvents(ctx context.Context, r *aws.Request, in *putEventsRequest) (*putEventsResponse, error) {
	out := &putEventsResponse{FailedEntryCount: new(int64), Entries: make([]putEventsResultEntry, len(in.Entries))}
	fail := func(i int, e *aws.Error) {
		out.Entries[i] = putEventsResultEntry{ErrorCode: e.Name, ErrorMessage: e.Message}
		*out.FailedEntryCount++
	}
	batches := map[state.SourceKey][]publish.Event{}
	indexes := map[state.SourceKey][]int{}
	for i, entry := range in.Entries {
		bus, err := r.SourceByARN(state.BusSource, "event-bus/", cmp.Or(entry.EventBusName, defaultBus))
		if err != nil {
			return nil, err
		}
		e, err := event(r, entry)
		if err != nil {
			fail(i, r.Failure(err))
			continue
		}
		out.Entries[i].EventID = e.ID
		batches[bus] = append(batches[bus], e)
		indexes[bus] = append(indexes[bus], i)
	}
	for bus, batch := range batches {
		_, err := s.publisher.Publish(ctx, bus, batch...)
		if err == nil {
			continue
		}
		// On AWS the default bus always exists, and drops the events that match no rule.
		if bus.Name == defaultBus && errors.Is(err, publish.ErrNoSource) {
			r.Warnf("the events for the default bus were dropped; set EventBusName, or run `covey bus create %s/default`", bus.App)
			continue
		}
		e := r.Failure(err)
		if len(batches) == 1 && !e.SenderFault() {
			return nil, e // SDKs retry requests, but not entries
		}
		for _, i := range indexes[bus] {
			fail(i, e)
		}
	}
	return out, nil
}

func event(r *aws.Request, in putEventsRequestEntry) (publish.Event, error) {
	e := publish.Event{ID: rest.NewID(), ContentType: "application/json", Body: []byte(in.Detail), Attributes: r.Attributes()}
	switch {
	case in.Source == "" || in.DetailType == "" || in.Detail == "":
		return e, errInvalidArgument.New("Source, DetailType and Detail are required.")
	case len(in.Detail) > maxDetail:
		return e, errInvalidArgument.New("Detail has %d bytes; the limit is %d.", len(in.Detail), maxDetail)
	case !json.Valid(e.Body) || strings.TrimSpace(in.Detail)[0] != '{':
		return e, errMalformedDetail.New("Detail must be a JSON object.")
	case in.Time != nil && (*in.Time < 0 || *in.Time >= maxTime):
		return e, errInvalidArgument.New("Time must be in the years 1970 to 9999.")
	case in.Time != nil:
		e.Attributes[events.AttrTime] = time.UnixMilli(in.Time.UnixMilli()).UTC().Format(time.RFC3339Nano)
	}
	e.Attributes[events.AttrSource] = in.Source
	e.Attributes[events.AttrType] = in.DetailType
	if len(in.Resources) > 0 {
		list, _ := json.Marshal(in.Resources) // strings always encode
		e.Attributes[events.AttrResources] = string(list)
	}
	return e, nil
}
