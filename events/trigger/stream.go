package trigger

import (
	"strconv"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
)

// streamKind corresponds to Amazon Kinesis.
func streamKind() Kind {
	return Kind{
		Name:       "stream",
		Summary:    "ordered records, retained for replay",
		Example:    "clicks",
		Subscribes: true,
		source:     retention("24h"),
		trigger:    consumerSettings,
		lambda: func(t resolved, batch []*eventspb.Delivery) ([]byte, error) {
			return format.Kinesis(each(t, batch, message))
		},
		lambdaID: func(d *eventspb.Delivery) string { return strconv.FormatUint(format.MessageOf(d).Position, 10) },
	}
}
