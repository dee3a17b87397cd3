package wire

import (
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// The priorities of a call or a queue's message. A waiting one of a higher priority goes first.
const (
	PriorityHigh   = "high"
	PriorityNormal = "normal"
	PriorityLow    = "low"
)

// The limits of [CallOptions].
const (
	// MaxGroup and MaxKey are in bytes. MaxKey applies to ordering keys, idempotency keys and unique keys.
	MaxGroup = 256
	MaxKey   = 4096
	MaxDelay = 366 * 24 * time.Hour
)

// CallOptions say when an asynchronous call runs, and whose it is. All are optional.
type CallOptions struct {
	// Group says whose work the call is, such as a customer's, in up to 256 bytes. The groups of a queue take turns.
	Group string `json:"group,omitempty"`
	// NoGroup keeps a call that a function submits from inheriting the group of that function's call.
	NoGroup bool `json:"no_group,omitempty"`
	// Priority is "normal" by default.
	Priority string `json:"priority,omitempty" enum:"high,normal,low"`
	// OrderKey makes the function's calls with the same key run one at a time, in the order of their submission.
	OrderKey string `json:"order_key,omitempty"`
	// Dedup is the idempotency key. For ten minutes, a later call of the function with the same one is dropped,
	// unless this one has been cancelled.
	Dedup string `json:"dedup,omitempty"`
	// Replace makes the call take the place of the earlier one with its Dedup. If that is running, it gets no further
	// attempt, and this call begins when it has ended.
	Replace bool `json:"replace,omitempty"`
	// Unique is a key that only one call of the function has while it waits or runs, in any group. Another submission with
	// that key returns this call, as a duplicate. The key is free once the call has ended or has been cancelled.
	Unique string `json:"unique,omitempty"`
	// After names a group of the function's app. The call begins when that group has no unfinished call, apart from those
	// that wait for it in this way. Its handler learns how the group's calls have ended.
	After string `json:"after,omitempty"`
	// DelayMS postpones the call, by up to 366 days, or seven if it names a version by number.
	DelayMS int64 `json:"delay_ms,omitempty"`
}

// CallOptionName has the names of one of the [CallOptions] outside JSON.
type CallOptionName struct {
	// Header is empty for an option that applies only inside a function.
	Header string
	// SDK is its name in the SDKs. In a host call, the name follows "covey-".
	SDK string
}

// CallOptionNames returns the names of each field of [CallOptions]. `make generate` writes the SDKs' tables from them.
func CallOptionNames() map[string]CallOptionName {
	return map[string]CallOptionName{
		"Group":    {HeaderGroup, "group"},
		"NoGroup":  {"", "no-group"},
		"Priority": {HeaderPriority, "priority"},
		"OrderKey": {HeaderOrderKey, "key"},
		"Dedup":    {HeaderIdempotencyKey, "dedup"},
		"Replace":  {HeaderReplace, "replace"},
		"Unique":   {HeaderUnique, "unique"},
		"After":    {HeaderAfter, "after"},
		"DelayMS":  {HeaderDelay, "delay"},
	}
}

// Validate returns why a cluster would refuse the options, or nil.
func (o *CallOptions) Validate() error {
	for _, group := range [...]string{o.Group, o.After} {
		if group == "" {
			continue
		}
		if err := CheckGroup(group); err != nil {
			return err
		}
	}
	if o.NoGroup && o.Group != "" {
		return errors.New("a call cannot have both a group and no_group")
	}
	switch o.Priority {
	case "", PriorityHigh, PriorityNormal, PriorityLow:
	default:
		return fmt.Errorf("the priority must be high, normal or low, not %.40q", o.Priority)
	}
	if err := checkText("the ordering key", o.OrderKey, MaxKey); err != nil {
		return err
	}
	if err := checkText("the idempotency key", o.Dedup, MaxKey); err != nil {
		return err
	}
	if err := checkText("the unique key", o.Unique, MaxKey); err != nil {
		return err
	}
	if o.Replace && o.Unique != "" {
		return errors.New("a call cannot have both replace and unique: the first keeps the newer call, and the second keeps the older")
	}
	if o.Replace && o.Dedup == "" {
		return errors.New("replace needs an idempotency key, which says what to replace")
	}
	if o.DelayMS < 0 || o.DelayMS > MaxDelay.Milliseconds() {
		return fmt.Errorf("a delay must be between 0 and 366 days, not %d ms", o.DelayMS)
	}
	return nil
}

// CheckGroup returns an error unless name is that of a group. A name must fit in a header and in a path unchanged.
func CheckGroup(name string) error {
	if err := checkText("the group's name", name, MaxGroup); err != nil {
		return err
	}
	switch {
	case name == "", name == ".", name == "..":
		return fmt.Errorf("a group cannot have the name %q", name)
	case strings.ContainsFunc(name, unicode.IsControl), strings.Trim(name, " ") != name:
		return fmt.Errorf("the group's name %.80q must have no control characters, and no space at either end", name)
	}
	return nil
}

func checkText(what, text string, limit int) error {
	if len(text) > limit {
		return fmt.Errorf("%s has %d bytes; the limit is %d", what, len(text), limit)
	}
	if !utf8.ValidString(text) {
		return fmt.Errorf("%s %.80q is not UTF-8", what, text)
	}
	return nil
}
