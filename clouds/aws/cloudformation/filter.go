package cloudformation

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/events/pattern"
)

// object is a JSON object.
type object = map[string]any

// refuseUnread refuses what is unknown in a filter. Without it, a function would get events that it never got on AWS.
func (t *translator) refuseUnread(filter *node) {
	for _, n := range filter.unread() {
		t.refuse(n, "Covey cannot filter by this; remove it, and check it in the handler")
	}
}

// checkedPattern returns a pattern, or refuses its node.
func (t *translator) checkedPattern(at *node, value any) any {
	text, err := json.Marshal(value)
	if err == nil {
		_, err = pattern.Parse(text)
	}
	if err != nil {
		t.refuse(at, "Covey cannot use this pattern: %v; change it, and check the rest in the handler", err)
	}
	return value
}

// filterCriteria returns the pattern that selects the same events as Lambda's filters, or nil.
func (t *translator) filterCriteria(kind string, criteria *node) any {
	var alternatives []any
	for _, filter := range criteria.get("Filters").list() {
		n := filter.get("Pattern").document()
		if !n.is(mapForm) {
			t.refuse(filter, "needs a Pattern that is a JSON object; fix the template")
			continue
		}
		converted, err := convertFilter(kind, n.plain().(object))
		if err != nil {
			t.refuse(n, "%v; remove that from the filter, and check it in the handler", err)
			continue
		}
		if kind == "table" && excludesInImage(n) {
			t.note(Fails, n, "in Covey, anything-but also selects the items whose attribute has another type, such as NULL; "+
				"list the values that you want, or check the type in the handler")
		}
		alternatives = append(alternatives, converted)
	}
	t.refuseUnread(criteria)
	switch len(alternatives) {
	case 0:
		return nil
	case 1:
		return t.checkedPattern(criteria, alternatives[0])
	}
	return t.checkedPattern(criteria, object{"$or": alternatives})
}

// convertFilter turns a pattern for Lambda's record into one for Covey's event.
func convertFilter(kind string, filter object) (object, error) {
	if kind == "table" {
		detail, err := convertChange(filter)
		return object{"detail": detail}, err
	}
	payload := map[string]string{"queue": "body", "stream": "data"}[kind]
	return convertFields(filter, func(o object) (object, error) { return convertFilter(kind, o) }, func(out object, key string, value any) error {
		switch {
		case key == payload:
			out["detail"] = value
		case key == "partitionKey" && kind == "stream":
			out["key"] = value
		default:
			return fmt.Errorf("a pattern cannot see the %s of a record", key)
		}
		return nil
	})
}

// convertFields calls field for each key of a pattern, and alternative for each branch of its $or.
func convertFields(in any, alternative func(object) (object, error), field func(out object, key string, value any) error) (object, error) {
	fields, ok := in.(object)
	if !ok {
		return nil, fmt.Errorf("%v is not an object", in)
	}
	out := object{}
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		branches, isList := fields[key].([]any)
		if key != "$or" || !isList {
			if err := field(out, key, fields[key]); err != nil {
				return nil, err
			}
			continue
		}
		var converted []any
		for _, branch := range branches {
			fields, _ := branch.(object) // the parser refuses an empty one
			one, err := alternative(fields)
			if err != nil {
				return nil, err
			}
			converted = append(converted, one)
		}
		out[key] = converted
	}
	return out, nil
}

// convertChange returns the detail for a record of DynamoDB's stream.
func convertChange(filter object) (object, error) {
	return convertFields(filter, convertChange, func(out object, key string, value any) (err error) {
		switch key {
		case "eventName":
			out["change"], err = convertLiterals(value, changeName)
		case "userIdentity":
			out["expired"] = []any{true}
			err = checkExpiry(value)
		case "dynamodb":
			var images object
			images, err = convertImages(value)
			if images["$or"] != nil && filter["$or"] != nil {
				return errors.New("a pattern cannot have $or both around and within dynamodb")
			}
			maps.Copy(out, images)
		default:
			err = fmt.Errorf("a table's events have no %s", key)
		}
		return err
	})
}

func changeName(name string) (any, error) {
	if name != strings.ToUpper(name) {
		return nil, fmt.Errorf("no record has the eventName %s", name)
	}
	return strings.ToLower(name), nil
}

// checkExpiry accepts the filter that AWS documents for items that have expired.
func checkExpiry(identity any) error {
	switch text, _ := json.Marshal(identity); string(text) { // it came from JSON
	case `{"principalId":["dynamodb.amazonaws.com"],"type":["Service"]}`, `{"principalId":["dynamodb.amazonaws.com"]}`, `{"type":["Service"]}`:
		return nil
	}
	return errors.New("userIdentity can select only the items that have expired")
}

func convertImages(record any) (object, error) {
	return convertFields(record, func(o object) (object, error) { return convertImages(o) }, func(out object, key string, value any) (err error) {
		name := map[string]string{"Keys": "key", "NewImage": "new", "OldImage": "old"}[key]
		if name == "" {
			return fmt.Errorf("a table's events have no %s", key)
		}
		out[name], err = convertItem(value)
		return err
	})
}

// convertItem removes DynamoDB's types from a pattern, because Covey matches plain JSON.
func convertItem(item any) (object, error) {
	return convertFields(item, func(o object) (object, error) { return convertItem(o) }, func(out object, name string, value any) (err error) {
		typed, _ := value.(object)
		switch {
		case len(typed) != 1:
			err = fmt.Errorf("the attribute %s needs exactly one type, such as S", name)
		case typed["S"] != nil:
			out[name] = keepType("S", typed["S"])
		case typed["BOOL"] != nil:
			out[name] = keepType("BOOL", typed["BOOL"])
		case typed["N"] != nil:
			out[name], err = convertLiterals(typed["N"], numberOf)
			out[name] = keepType("N", out[name])
		case typed["M"] != nil:
			out[name], err = convertItem(typed["M"])
		default:
			err = fmt.Errorf("a pattern can match only the types S, N, BOOL and M, and %s has another", name)
		}
		return err
	})
}

// keepType replaces exists in a list of conditions. On AWS it asks whether the attribute has that type, so NULL counts as absent.
func keepType(typeName string, conditions any) any {
	list, ok := conditions.([]any)
	if !ok {
		return conditions
	}
	zero := json.Number("0")
	valuesOfType := map[string][]any{
		"S":    {object{"prefix": ""}},
		"N":    {object{"numeric": []any{"<", zero}}, object{"numeric": []any{">=", zero}}},
		"BOOL": {true, false},
		"NULL": {nil},
	}
	out := []any{}
	for _, condition := range list {
		operator, _ := condition.(object)
		exists, asks := operator["exists"].(bool)
		switch {
		case !asks || len(operator) > 1:
			out = append(out, condition)
		case exists:
			out = append(out, valuesOfType[typeName]...)
		default:
			out = append(out, condition)
			for _, other := range slices.Sorted(maps.Keys(valuesOfType)) {
				if other != typeName {
					out = append(out, valuesOfType[other]...)
				}
			}
		}
	}
	return out
}

var (
	imageKey       = regexp.MustCompile(`^(New|Old)Image$`)
	anythingButKey = regexp.MustCompile(`^anything-but$`)
)

// excludesInImage reports whether a filter applies anything-but to an attribute outside the key, whose type can vary.
func excludesInImage(n *node) bool {
	if imageKey.MatchString(n.key) {
		return n.hasKey(anythingButKey)
	}
	return n.t.spend(1) && slices.ContainsFunc(n.parts, excludesInImage)
}

func numberOf(text string) (any, error) {
	if _, err := strconv.ParseFloat(text, 64); err != nil || !json.Valid([]byte(text)) {
		return nil, fmt.Errorf("%q is not a number", text)
	}
	return json.Number(text), nil
}

// convertLiterals converts the strings in a list of conditions. It allows only the operators whose meaning survives that.
func convertLiterals(conditions any, convert func(string) (any, error)) (any, error) {
	switch c := conditions.(type) {
	case string:
		return convert(c)
	case []any:
		out := make([]any, len(c))
		for i := range c {
			var err error
			if out[i], err = convertLiterals(c[i], convert); err != nil {
				return nil, err
			}
		}
		return out, nil
	case object:
		if len(c) == 1 && c["exists"] != nil {
			return c, nil
		} else if len(c) == 1 && c["anything-but"] != nil {
			excluded, err := convertLiterals(c["anything-but"], convert)
			return object{"anything-but": excluded}, err
		}
	}
	text, _ := json.Marshal(conditions) // it came from JSON
	return nil, fmt.Errorf("%s would mean something else in Covey, because Lambda compares this value as text", text)
}
