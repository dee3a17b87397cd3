package aws

import (
	"math"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// Time is a timestamp in seconds since the epoch, as the JSON protocols write it. Kinesis's CBOR has
// whole milliseconds instead.
type Time float64

// TimeOf converts t, to the millisecond.
func TimeOf(t time.Time) *Time { return new(Time(t.UnixMilli()) / 1000) }

// UnixMilli returns the milliseconds since the epoch.
func (t Time) UnixMilli() int64 { return int64(math.Round(float64(t) * 1000)) }

// MarshalCBOR implements [cbor.Marshaler].
func (t Time) MarshalCBOR() ([]byte, error) { return cbor.Marshal(t.UnixMilli()) }

// UnmarshalCBOR implements [cbor.Unmarshaler]. It ignores a tag, with which Java's SDKs mark the number as seconds.
func (t *Time) UnmarshalCBOR(data []byte) error {
	var tagged cbor.RawTag
	if cbor.Unmarshal(data, &tagged) == nil && tagged.Content != nil {
		data = tagged.Content
	}
	var ms float64
	err := cbor.Unmarshal(data, &ms)
	*t = Time(ms / 1000)
	return err
}
