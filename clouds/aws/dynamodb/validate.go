package dynamodb

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/node/api/aws"
)

// maxViolations is how many violations an error names.
const maxViolations = 10

var namePattern = regexp.MustCompile(`^[a-zA-Z0-9_.-]+$`)

// violations collects the members of a request that break the constraints of DynamoDB's model. Its
// messages are DynamoDB's, in which a member is named in lower camel case.
type violations []string

func (v violations) err() error {
	switch len(v) {
	case 0:
		return nil
	case 1:
		return aws.ErrValidation.New("1 validation error detected: %s", v[0])
	}
	return aws.ErrValidation.New("%d validation errors detected: %s", len(v), strings.Join(v, "; "))
}

// add records a violation. A nil value is an absent one.
func (v *violations) add(member string, value any, constraint string) {
	text := "null"
	if value != nil {
		text = fmt.Sprintf("'%.300v'", fmt.Sprint(value))
	}
	if len(*v) < maxViolations {
		*v = append(*v, fmt.Sprintf("Value %s at '%.300s' failed to satisfy constraint: Member must %s", text, member, constraint))
	}
}

func (v *violations) required(member string, present bool) {
	if !present {
		v.add(member, nil, "not be null")
	}
}

// length checks n, which is the length of value.
func (v *violations) length(member string, value any, n, low, high int) {
	if n < low {
		v.add(member, value, fmt.Sprint("have length greater than or equal to ", low))
	} else if n > high {
		v.add(member, value, fmt.Sprint("have length less than or equal to ", high))
	}
}

// count checks the length of a required list, without repeating its elements.
func (v *violations) count(member string, n, high int) {
	summary := "[]"
	if n > 0 {
		summary = fmt.Sprintf("[%d elements]", n)
	}
	v.length(member, summary, n, 1, high)
}

// between checks an optional number.
func (v *violations) between(member string, n *int64, low, high int64) {
	switch {
	case n == nil:
	case *n < low:
		v.add(member, *n, fmt.Sprint("have value greater than or equal to ", low))
	case *n > high:
		v.add(member, *n, fmt.Sprint("have value less than or equal to ", high))
	}
}

// enum checks an optional choice.
func (v *violations) enum(member, value string, choices ...string) {
	if value != "" && !slices.Contains(choices, value) {
		v.add(member, value, "satisfy enum value set: ["+strings.Join(choices, ", ")+"]")
	}
}

// name checks the name of a table or an index. DynamoDB demands three characters only of a new one.
func (v *violations) name(member, name string, shortest int) {
	v.length(member, name, len(name), shortest, typed.MaxName)
	if name != "" && !namePattern.MatchString(name) {
		v.add(member, name, "satisfy regular expression pattern: [a-zA-Z0-9_.-]+")
	}
}

// table checks the name or the ARN of a table.
func (v *violations) table(member, name string) {
	if !strings.HasPrefix(name, "arn:") {
		v.name(member, name, 1)
	}
}

// invalid returns an error with the beginning that DynamoDB gives most of them.
func invalid(format string, args ...any) error {
	return attribute.Errorf("One or more parameter values were invalid: "+format, args...)
}
