package console

import (
	"context"
	"fmt"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/covey-dev/covey/node/client/wire"
)

// itemsPerPage is how many items a table's page shows.
const itemsPerPage = 25

func tables(r *request) (*page, error) {
	var d part[[]wire.Source]
	load(r, &d, func(ctx context.Context) ([]wire.Source, error) { return r.api.Sources(ctx, "", "table") })
	r.loading.Wait()
	if d.Err != nil {
		return nil, d.Err
	}
	return &page{template: "tables", Section: "Tables", Title: plural(len(d.V), "table") + ".", Command: "covey table list --all", Data: d.V}, nil
}

// tableData is what a table's page shows.
type tableData struct {
	*wire.Source
	// After is the key that precedes the page, or empty on the first one.
	After string
	Page  part[wire.Items]
	// Status is loaded only for a typed table.
	Status part[wire.TableStatus]
}

// Next returns the After of the next page, or "" if there is none.
func (d *tableData) Next() string {
	items := d.Page.V.Items
	if !d.Page.V.More || len(items) == 0 {
		return ""
	}
	return items[len(items)-1].Key
}

// KeyValues returns the values in a typed item's key as JSON, beginning with the partition key's.
func (d *tableData) KeyValues(item wire.Item) (values []string) {
	var members map[string]jsontext.Value
	_ = json.Unmarshal([]byte(item.Key), &members) // the API has encoded it
	for _, name := range d.Key {
		if colon := strings.LastIndexByte(name, ':'); colon >= 0 { // a type follows
			name = name[:colon]
		}
		values = append(values, string(members[name]))
	}
	return values
}

// Spaced returns a typed item's JSON with spaces, at which its lines can wrap.
func (*tableData) Spaced(item wire.Item) string {
	text := jsontext.Value(item.Text)
	_ = text.Format(jsontext.SpaceAfterColon(true), jsontext.SpaceAfterComma(true)) // an error leaves it unchanged
	return string(text)
}

func table(r *request) (*page, error) {
	ctx, cancel := context.WithTimeout(r.Context(), partTimeout)
	defer cancel()
	source, err := r.api.Source(ctx, r.PathValue("app"), "table", r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	d := &tableData{Source: source, After: r.Form.Get("after")}
	load(r, &d.Page, func(ctx context.Context) (wire.Items, error) {
		return value(r.api.ItemPage(ctx, d.App, d.Name, "", d.After, itemsPerPage))
	})
	if len(d.Key) > 0 {
		load(r, &d.Status, func(ctx context.Context) (wire.TableStatus, error) {
			return value(r.api.TableStatus(ctx, d.App, d.Name))
		})
	}
	r.loading.Wait()

	name := d.App + "/" + d.Name
	p := &page{template: "table", Section: "Tables", Title: "Table " + name, Command: "covey item list " + name, Data: d}
	switch backfill := d.Status.V.Backfill; {
	case backfill == nil:
	case backfill.Error == "":
		p.Title = fmt.Sprintf("%s is %s.", name, backfill.Task())
	default:
		p.Title = fmt.Sprintf("%s is stuck %s.", name, backfill.Task())
		p.Tone = "warn"
	}
	return p, nil
}
