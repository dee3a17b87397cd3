package eventing

import (
	"bytes"
	"context"
	stdjson "encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// chunkBytes is the estimated size of an import's transaction. It leaves room below
	// events.MaxTxnBytes, because typed.Store repeats its work when it has to split one.
	chunkBytes = 256 << 10
	// entryBytes estimates what an item, or an index entry, adds to a transaction besides its value.
	entryBytes = 256
	// parallelChunks is how many transactions an import has in flight, so that they share disk syncs.
	parallelChunks = 6
	// importTimeout is how long an import's body may take to arrive, on top of its transfer time.
	importTimeout = 30 * time.Second
)

// exportLine is a line of DynamoDB's JSON export format.
type exportLine struct{ Item attribute.Item }

// momentCursor is the cursor of an export that shows one moment. It has more members than any key, so an earlier
// build refuses it instead of continuing at the wrong place.
type momentCursor struct {
	Revision uint64         `json:"revision"`
	Left     uint64         `json:"left"`
	After    jsontext.Value `json:"after"`
}

// exportItems serves GET …/export.
func (s *Items) exportItems(c *rest.Request) error {
	source, err := s.typedSource(c)
	if err != nil {
		return err
	}
	t, err := s.Typed.Open(c.R.Context(), source)
	if err != nil {
		return err
	}
	query, err := exportQuery(c, t)
	if err != nil {
		return err
	}
	page, err := s.Typed.Query(c.R.Context(), t, query)
	if err != nil {
		return requestError(err)
	}
	out := wire.ExportPage{Items: []stdjson.RawMessage{}}
	for _, item := range page.Items {
		line, err := json.Marshal(exportLine{Item: item})
		if err != nil {
			return fmt.Errorf("encode an item: %w", err)
		}
		if err := budget.From(c.R.Context()).Take(int64(len(line))); err != nil {
			return err
		}
		out.Items = append(out.Items, line)
	}
	if page.LastKey != nil {
		out.Next = typed.PlainJSON(page.LastKey.Plain())
		if m := query.Moment; m.Known() {
			cursor, _ := json.Marshal(momentCursor{m.Revision, m.Left, jsontext.Value(out.Next)}) // the key is valid JSON
			out.Next = string(cursor)
		}
	}
	return c.Reply(http.StatusOK, out)
}

// exportQuery returns the scan that a request begins or continues. The cursor carries its moment, so any node can serve the next page.
func exportQuery(c *rest.Request, t *typed.Table) (query typed.Query, err error) {
	q := c.Query()
	after := q.Get("after")
	if after == "" {
		if !q.Bool("allow_changes") {
			query.Moment = new(typed.Moment)
		}
		return query, q.Err
	}
	var cursor momentCursor
	if json.Unmarshal([]byte(after), &cursor) == nil && cursor.After.Kind() == '{' { // no attribute of a key is an object
		query.Moment = &typed.Moment{Revision: cursor.Revision, Left: cursor.Left}
		after = string(cursor.After)
	}
	query.After, err = t.Key.ParsePlain(after)
	return query, requestError(err)
}

// importItems serves POST …/import.
func (s *Items) importItems(c *rest.Request) error {
	source, err := s.typedSource(c)
	if err != nil {
		return err
	}
	ctx := causedBy(c)
	puts, lines, err := s.itemsToImport(c, source)
	if err != nil {
		return err
	}
	// The items are distinct, so their order does not matter.
	writers, ctx := errgroup.WithContext(ctx)
	writers.SetLimit(parallelChunks)
	for _, chunk := range chunksOf(puts) {
		writers.Go(func() error { return s.writeChunk(ctx, chunk) })
	}
	if err := writers.Wait(); err != nil {
		return err
	}
	return c.Reply(http.StatusOK, wire.Imported{Items: lines})
}

// checkImport serves POST …/import/check.
func (s *Items) checkImport(c *rest.Request) error {
	source, err := s.typedSource(c)
	if err != nil {
		return err
	}
	puts, _, err := s.itemsToImport(c, source)
	if err != nil {
		return err
	}
	status, err := s.Typed.Status(c.R.Context(), source)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, wire.ImportCheck{Transactions: len(chunksOf(puts)), Empty: status.Items == 0})
}

// itemsToImport applies parseImport to a request.
func (s *Items) itemsToImport(c *rest.Request, source *clusterpb.Source) (puts []importedItem, lines uint64, _ error) {
	q := c.Query()
	firstLine := q.Int("line", 1, 1, math.MaxInt/2)
	if q.Err != nil {
		return nil, 0, q.Err
	}
	body, err := readImport(c)
	if err != nil {
		return nil, 0, err
	}
	t, err := s.Typed.Open(c.R.Context(), source)
	if err != nil {
		return nil, 0, err
	}
	return parseImport(t, body, firstLine)
}

// readImport reads the body, and reserves the memory for its items.
func readImport(c *rest.Request) ([]byte, error) {
	body, err := budget.ReadAll(c.R.Context(), http.MaxBytesReader(c.W, rest.Paced(c.W, c.R, importTimeout, wire.MaxImportBytes), wire.MaxImportBytes))
	if err != nil {
		return nil, rest.BodyError(err)
	}
	rest.SetReadDeadline(c.W, time.Time{})
	if body, err = rest.Text(c.R.Context(), body); err != nil {
		return nil, err
	}
	return body, rest.ReserveJSON(c.R.Context(), body)
}

// importedItem is the write that a line asks for.
type importedItem struct {
	write typed.Write
	line  int
	bytes int // estimated, in a transaction
}

// parseImport returns one write for each key, from the last line that has it. It also counts the lines
// that are not blank.
func parseImport(t *typed.Table, body []byte, firstLine int) (puts []importedItem, lines uint64, _ error) {
	positions := map[string]int{}
	number := firstLine - 1
	for text := range bytes.Lines(body) {
		number++
		text = textfile.TrimMarks(text)
		if len(bytes.TrimSpace(text)) == 0 {
			continue
		}
		item, err := parseLine(text)
		if err != nil {
			return nil, 0, rest.BadRequest(fmt.Sprintf("line %d: %.500v", number, err))
		}
		write, err := t.Put(item)
		if err != nil {
			return nil, 0, rest.BadRequest(fmt.Sprintf("line %d: %v", number, err))
		}
		lines++
		put := importedItem{write: write, line: number, bytes: item.Size() + entryBytes*(1+len(t.Indexes))}
		if earlier, seen := positions[write.ID()]; seen {
			puts[earlier] = put
			continue
		}
		positions[write.ID()] = len(puts)
		puts = append(puts, put)
	}
	return puts, lines, nil
}

func parseLine(text []byte) (attribute.Item, error) {
	const want = `want DynamoDB's JSON on one line, such as {"Item":{"id":{"S":"a"}}}`
	var line exportLine
	err := json.Unmarshal(text, &line)
	if invalid, ok := errors.AsType[*attribute.Error](err); ok {
		return nil, invalid
	}
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return nil, fmt.Errorf("invalid JSON at byte %d: %w; %s", syntax.ByteOffset+1, syntax.Err, want)
	}
	if err != nil || line.Item == nil {
		return nil, errors.New(want)
	}
	return line.Item, nil
}

// chunksOf divides the items into transactions.
func chunksOf(puts []importedItem) (chunks [][]importedItem) {
	start := 0
	size := 0
	for i, put := range puts {
		if i > start && size+put.bytes > chunkBytes {
			chunks = append(chunks, puts[start:i])
			start = i
			size = 0
		}
		size += put.bytes
	}
	if start < len(puts) {
		chunks = append(chunks, puts[start:])
	}
	return chunks
}

// writeChunk may run beside other chunks of its request.
func (s *Items) writeChunk(ctx context.Context, chunk []importedItem) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, release := budget.Fork(ctx)
	defer release()
	writes := make([]typed.Write, len(chunk))
	for i, put := range chunk {
		writes[i] = put.write
	}
	done, err := s.Typed.WriteEach(ctx, writes, nil)
	if _, ok := errors.AsType[*attribute.Error](err); ok { // the table has a new index, which cannot hold the item
		return rest.Error(http.StatusConflict, wire.CodeConflict, fmt.Sprintf("line %d: %v", chunk[done].line, err))
	}
	if errors.Is(err, errdefs.ErrTooLarge) {
		return fmt.Errorf("line %d: %w", chunk[done].line, err)
	}
	return err
}
