package wire

import (
	"encoding/json"
	"math"
	"time"
)

// Duration is a measured time. The API gives every duration in milliseconds, and these may have a fraction.
type Duration time.Duration

// String formats d like a [time.Duration].
func (d Duration) String() string { return time.Duration(d).String() }

// Seconds returns d in seconds.
func (d Duration) Seconds() float64 { return time.Duration(d).Seconds() }

// Millis returns d in milliseconds.
func (d Duration) Millis() float64 { return float64(d) / float64(time.Millisecond) }

// MarshalJSON writes milliseconds.
func (d Duration) MarshalJSON() ([]byte, error) { return json.Marshal(d.Millis()) }

// UnmarshalJSON reads milliseconds.
func (d *Duration) UnmarshalJSON(text []byte) error {
	var ms float64
	if err := json.Unmarshal(text, &ms); err != nil {
		return err
	}
	*d = Duration(math.Round(ms * float64(time.Millisecond)))
	return nil
}
