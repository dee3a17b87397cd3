// Code generated from wire.CallOptions by make generate. DO NOT EDIT.

package calls

import (
	"cmp"
	"strconv"
)

// The limits of a call's options, and of one request with many calls.
const (
	MaxGroup              = 256
	MaxKey                = 4096
	MaxDelayMillis        = 31622400000
	MaxVersionDelayMillis = 604800000
	MaxCalls              = 256
	MaxBody               = 32768
	MaxBytes              = 262144
)

// Options are those of a submitted call or a message.
type Options struct {
	Group    string `json:"group,omitempty"`
	NoGroup  bool   `json:"no_group,omitempty"`
	Priority string `json:"priority,omitempty"`
	OrderKey string `json:"order_key,omitempty"`
	Dedup    string `json:"dedup,omitempty"`
	Replace  bool   `json:"replace,omitempty"`
	Unique   string `json:"unique,omitempty"`
	After    string `json:"after,omitempty"`
	DelayMS  int64  `json:"delay_ms,omitempty"`
}

// Set sets the option that an attribute of a host call names, and reports whether there is one.
func (o *Options) Set(name, value string) (found bool, err error) {
	switch name {
	case "covey-group":
		o.Group = value
	case "covey-no-group":
		o.NoGroup = value == "true"
	case "covey-priority":
		o.Priority = value
	case "covey-key":
		o.OrderKey = value
	case "covey-dedup":
		o.Dedup = value
	case "covey-replace":
		o.Replace = value == "true"
	case "covey-unique":
		o.Unique = value
	case "covey-after":
		o.After = value
	case "covey-delay":
		o.DelayMS, err = strconv.ParseInt(cmp.Or(value, "0"), 10, 64)
	default:
		return false, nil
	}
	return true, err
}
