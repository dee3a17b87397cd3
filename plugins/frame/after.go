package frame

import (
	"fmt"
	"strconv"
	"strings"
)

// AttributeAfter is set for a call that was submitted with [OptionAfter]. Its value is [After.String].
const AttributeAfter = "covey-after"

// After says how the calls of a group had ended, at the moment when none was left unfinished.
type After struct {
	Group                        string
	Succeeded, Failed, Cancelled uint64
}

// String returns the three counts and the group's name, with spaces between them. The name may have spaces of its own.
func (a After) String() string {
	return fmt.Sprintf("%d %d %d %s", a.Succeeded, a.Failed, a.Cancelled, a.Group)
}

// ParseAfter is the inverse of [After.String]. It reports false for any other text, such as that of a missing attribute.
func ParseAfter(text string) (a After, ok bool) {
	for _, count := range []*uint64{&a.Succeeded, &a.Failed, &a.Cancelled} {
		var digits string
		digits, text, _ = strings.Cut(text, " ")
		n, err := strconv.ParseUint(digits, 10, 64)
		if err != nil {
			return After{}, false
		}
		*count = n
	}
	a.Group = text
	return a, true
}
