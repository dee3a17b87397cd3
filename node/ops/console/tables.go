package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"unicode"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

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
	Page  part[wire.Items]
	Pager pager
	// Status is loaded only for a typed table.
	Status part[wire.TableStatus]
	// Prefix is what the API has searched for. Exact means that it names one partition.
	Prefix string
	Exact  bool
}

// next returns the cursor of the next page, or "" if there is none.
func (d *tableData) next() string {
	items := d.Page.V.Items
	if d.Page.V.Typed || !d.Page.V.More || len(items) == 0 {
		return d.Page.V.Next
	}
	return items[len(items)-1].Key
}

// KeyNames returns the attributes of a typed table's key, beginning with the partition key.
func (d *tableData) KeyNames() (names []string) {
	for _, name := range d.Key {
		if colon := strings.LastIndexByte(name, ':'); colon >= 0 { // a type follows
			name = name[:colon]
		}
		names = append(names, name)
	}
	return names
}

// search reads a page of the items whose keys begin with the request's prefix. In a typed table that takes a scan,
// so the partition with exactly that key comes first, unless the request asks for the scan.
func (d *tableData) search(ctx context.Context, r *request) (wire.Items, error) {
	read := func() (wire.Items, error) {
		return value(r.api.ItemPage(ctx, d.App, d.Name, d.Prefix, r.params.Get("after"), rowsPerPage))
	}
	prefix, sortPrefix, names := r.params.Get("prefix"), r.params.Get("sort"), d.KeyNames()
	key := map[string]string{}
	for i, text := range first([]string{prefix, sortPrefix}, len(names)) {
		if text != "" {
			key[names[i]] = text
		}
	}
	if len(key) > 0 && r.params.Get("scan") == "" {
		text, err := json.Marshal(key, json.Deterministic(true))
		if err != nil {
			return wire.Items{}, fmt.Errorf("%w: %w", client.ErrInvalid, err)
		}
		d.Prefix, d.Exact = string(text), prefix != ""
		if found, err := read(); len(found.Items) > 0 || sortPrefix != "" || r.params.Get("after") != "" {
			return found, err
		}
		r.params["scan"] = []string{"true"} // for the links to further pages
	}
	d.Prefix, d.Exact = prefix, false
	return read()
}

// KeyValues returns the values in a typed item's key as JSON, beginning with the partition key's.
func (d *tableData) KeyValues(item wire.Item) (values []string) {
	var members map[string]jsontext.Value
	_ = json.Unmarshal([]byte(item.Key), &members) // the API has encoded it
	for _, name := range d.KeyNames() {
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
	d := &tableData{Source: source}
	load(r, &d.Page, func(ctx context.Context) (wire.Items, error) { return d.search(ctx, r) })
	if len(d.Key) > 0 {
		load(r, &d.Status, func(ctx context.Context) (wire.TableStatus, error) {
			return value(r.api.TableStatus(ctx, d.App, d.Name))
		})
	}
	r.loading.Wait()

	d.Pager = r.params.pagesUpTo(d.next())
	name := d.App + "/" + d.Name
	p := &page{template: "table", Section: "Tables", Title: "Table " + name, Command: covey("item list", strings.TrimSuffix(name+":"+d.Prefix, ":")), Data: d}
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

// readItem returns the value of the item that a request names. That of a typed item is JSON, and has no revision.
func (r *request) readItem() (_ []byte, revision uint64, _ error) {
	ctx, cancel := context.WithTimeout(r.Context(), partTimeout)
	defer cancel()
	if r.params.Get("key") == "" {
		return nil, 0, notFound("the address names no item")
	}
	return r.api.Item(ctx, r.PathValue("app"), r.PathValue("name"), r.params.Get("key"))
}

func item(r *request) (*page, error) {
	data, revision, err := r.readItem()
	if err != nil {
		return nil, err
	}
	app, name, key := r.PathValue("app"), r.PathValue("name"), r.params.Get("key")
	size := int64(len(data))
	if revision == 0 {
		_ = (*jsontext.Value)(&data).Indent(jsontext.WithIndent("  ")) // an error leaves it unchanged
	}
	return &page{
		template: "item", Section: "Tables", Title: visible(key), Command: covey("item get", app+"/"+name+":"+key),
		Data: map[string]any{"App": app, "Table": name, "Revision": revision, "Size": size, "Body": contentOf(data, 0, to(link("tables", app, name, "download"), "key", key))},
	}, nil
}

// fileName makes one of an item's key, which may be a URL or JSON.
func fileName(key string) string {
	words := strings.FieldsFunc(key, func(c rune) bool { return !unicode.IsLetter(c) && !unicode.IsDigit(c) && c != '.' && c != '_' })
	return cmp.Or(strings.Trim(fmt.Sprintf("%.100s", strings.Join(words, "-")), "."), "item")
}

func downloadItem(r *request) (*page, error) {
	data, _, err := r.readItem()
	return &page{send: func(w http.ResponseWriter) error {
		_, _ = r.attach(w, fileName(r.params.Get("key")), strconv.Itoa(len(data))).Write(data) // the browser may have left
		return nil
	}}, err
}
