package trigger

import (
	"strconv"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/internal/setting"
)

// streamKind corresponds to Amazon Kinesis.
func streamKind() Kind {
	return Kind{
		Name:       "stream",
		Summary:    "ordered records, retained for replay",
		Example:    "clicks",
		Subscribes: true,
		source:     streamSettings,
		trigger:    consumerSettings,
		lambda: func(t resolved, batch []*eventspb.Delivery) ([]byte, error) {
			return format.Kinesis(each(t, batch, message))
		},
		lambdaID: sequenceNumber,
	}
}

// sequenceNumber returns the number by which a handler names a record that has failed.
func sequenceNumber(d *eventspb.Delivery) string {
	return strconv.FormatUint(format.MessageOf(d).Position, 10)
}

func streamSettings(s *clusterpb.Source) setting.List {
	byDefault := "24h"
	if s.GetConnection() != "" {
		byDefault = "" // the server decides
	}
	return append(retention(byDefault)(s), backingSettings(s)...)
}
