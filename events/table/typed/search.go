package typed

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/expression"
)

// searchScans is how many pages one search reads for the beginning of a partition key.
const searchScans = 10

// Search is Query for the items whose keys begin with prefix, which is text or a JSON object. An object names a partition,
// and may give the beginning of a sort key. Text is the beginning of a partition key. Partitions are in no order, so that takes
// a scan, whose page may be empty and still have a LastKey.
func (s *Store) Search(ctx context.Context, t *Table, prefix string, q Query) (Page, error) {
	var members map[string]json.RawMessage
	if json.Unmarshal([]byte(prefix), &members) == nil && members != nil {
		var err error
		if q.Keys, err = t.Key.condition(members); err != nil {
			return Page{}, err
		}
		return s.Query(ctx, t, q)
	}
	var found Page
	for range searchScans {
		page, err := s.Query(ctx, t, Query{After: q.After, Limit: maxRange})
		if err != nil {
			return Page{}, err
		}
		for _, item := range page.Items {
			if !strings.HasPrefix(plainText(t.Key.Of(item).Plain()[t.Key[0].Name]), prefix) {
				continue
			}
			found.Items = append(found.Items, item)
			if found.Bytes += item.Size(); len(found.Items) == q.Limit || found.Bytes >= pageBytes {
				found.LastKey = t.Key.Of(item)
				return found, nil
			}
		}
		if q.After = page.LastKey; q.After == nil {
			break
		}
	}
	found.LastKey = q.After
	return found, nil
}

// plainText returns a key's value as a user types it.
func plainText(value any) string {
	if text, ok := value.(string); ok {
		return text
	}
	return strings.Trim(PlainJSON(value), `"`)
}

// condition selects a partition by its key's attributes. A sort key must begin with the given value, or equal it if it is a number.
func (k Key) condition(members map[string]json.RawMessage) (tests expression.KeyCondition, _ error) {
	for i, a := range k {
		raw, found := members[a.Name]
		if !found {
			break
		}
		text := string(raw)
		_ = json.Unmarshal(raw, &text) // a number stays as it is
		value, err := parseKeyValue(a, text)
		if err != nil {
			return nil, attribute.Errorf("%s", err.Error())
		}
		test := expression.KeyTest{Attribute: a.Name, Operator: expression.Equal, Values: []attribute.Value{value}}
		if i > 0 && a.Type != attribute.TypeNumber {
			test.Operator = expression.BeginsWith
		}
		tests = append(tests, test)
	}
	if len(tests) == 0 || len(tests) < len(members) {
		return nil, attribute.Errorf("a prefix in JSON needs the partition key, and takes no attributes but those of %s", keyExample(k))
	}
	return tests, nil
}
