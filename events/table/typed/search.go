package typed

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/expression"
)

// searchScans is how many pages one scan reads.
const searchScans = 10

// Search is Query for the items whose keys begin with prefix, which is text or a JSON object. An object may name a partition,
// and may give the beginning of a sort key. Text is the beginning of a partition key. Partitions are in no order, and numbers
// are not in the order of their digits. Searching those takes a scan, whose page may be empty and still have a LastKey.
func (s *Store) Search(ctx context.Context, t *Table, prefix string, q Query) (Page, error) {
	var members map[string]json.RawMessage
	if json.Unmarshal([]byte(prefix), &members) != nil || members == nil {
		return s.scanFor(ctx, t, t.Key[0].Name, prefix, q)
	}
	given := map[string]string{}
	for _, a := range t.Key {
		if raw, found := members[a.Name]; found {
			text := string(raw)
			_ = json.Unmarshal(raw, &text) // a number stays as it is
			given[a.Name] = text
		}
	}
	if len(given) == 0 || len(given) < len(members) {
		return Page{}, attribute.Errorf("a prefix in JSON needs an attribute of %s, and takes no others", keyExample(t.Key))
	}
	for i, a := range t.Key {
		text, found := given[a.Name]
		if !found {
			continue
		}
		operator := expression.Equal
		if i > 0 {
			if len(q.Keys) == 0 || a.Type == attribute.TypeNumber {
				return s.scanFor(ctx, t, a.Name, text, q)
			}
			operator = expression.BeginsWith
		}
		value, err := parseKeyValue(a, text)
		if err != nil {
			return Page{}, attribute.Errorf("%s", err.Error())
		}
		q.Keys = append(q.Keys, expression.KeyTest{Attribute: a.Name, Operator: operator, Values: []attribute.Value{value}})
	}
	return s.Query(ctx, t, q)
}

// scanFor returns those of a query's items in which an attribute of the key begins with prefix.
func (s *Store) scanFor(ctx context.Context, t *Table, name, prefix string, q Query) (Page, error) {
	var found Page
	for range searchScans {
		page, err := s.Query(ctx, t, Query{Keys: q.Keys, After: q.After, Limit: maxRange})
		if err != nil {
			return Page{}, err
		}
		for _, item := range page.Items {
			if !strings.HasPrefix(plainText(t.Key.Of(item).Plain()[name]), prefix) {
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
