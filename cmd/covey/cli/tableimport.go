package cli

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// batchBytes and batchLines limit a request of an import, unless one line is longer. The size is
// below nginx's default limit.
const batchBytes, batchLines = 1_000_000, 4000

var errLongLine = fmt.Errorf("it is longer than %s, and an item has at most 400 KB; want one item on each line", size(wire.MaxImportBytes))

func (g itemCommands) importCommand() *cobra.Command {
	return &cobra.Command{
		Use: "import [APP/]NAME FILE...", Short: "Read items in DynamoDB's export format into a typed table",
		Long: `Write items to a typed table. A FILE holds DynamoDB's JSON, with one {"Item":{...}} on each line,
and may be gzipped. It may also be - for standard input, or the directory of DynamoDB's
export to S3, whose data/*.json.gz are read.

Each item replaces the one with its key, so of two lines with one key the later wins. The
table's triggers get an event for each item that is new or differs. If the table has an expiry,
items whose date has passed vanish at once.

A bad line stops the import, and the error names it. The items that were written stay. It is
safe to repeat an import that has failed or was interrupted. It needs the invoke scope.`,
		Example: `  covey table import orders orders.json.gz
  covey table import orders ./AWSDynamoDB/01693685827463-2d8752fd
  covey table export orders | covey table import staging/orders -`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return usagef("%s takes NAME and at least one FILE, or - for standard input", cmd.CommandPath())
			}
			return nil
		},
		ValidArgsFunction: g.tableThenFiles(),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			files, err := importFiles(args[1:])
			if err != nil {
				return err
			}
			// An input without lines would not reveal a wrong table or token.
			if _, err := persist(cmd.Context(), func(ctx context.Context) (*wire.Imported, error) {
				return c.ImportItems(ctx, app, name, nil, 0)
			}); err != nil {
				return fmt.Errorf("import into %s: %w", args[0], err)
			}
			sum := &transfer{App: app, Table: name}
			started := time.Now()
			if err := g.importAll(cmd.Context(), c, files, sum); err != nil {
				return err
			}
			sum.TookMS = time.Since(started).Milliseconds()
			return g.printLine(sum, "imported %s into %s/%s in %v", sum.amount(), app, name, sum.took())
		}),
	}
}

// importFiles checks that the arguments exist, and replaces each directory with its files of items.
func importFiles(args []string) (files []string, _ error) {
	for _, arg := range args {
		if arg == "-" {
			files = append(files, arg)
			continue
		}
		info, err := os.Stat(arg)
		if err != nil {
			return nil, &usageError{err}
		}
		found := []string{arg}
		if info.IsDir() {
			if found, err = exportedFiles(arg); err != nil {
				return nil, &usageError{err}
			}
		}
		files = append(files, found...)
	}
	return files, nil
}

// exportedFiles lists the files of items in an export to S3, or in its data directory, sorted by name.
func exportedFiles(export string) (files []string, _ error) {
	dir := filepath.Join(export, "data")
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		dir = export
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		isJSON := strings.HasSuffix(strings.TrimSuffix(e.Name(), ".gz"), ".json")
		if isJSON && !strings.HasPrefix(e.Name(), "manifest-") {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	if files == nil {
		return nil, fmt.Errorf("%s has no data/*.json.gz; name the directory of one export in DynamoDB's JSON, which holds manifest-summary.json", export)
	}
	return files, nil
}

// batch is consecutive lines of one file, or the error that ends the input.
type batch struct {
	file      string
	firstLine int
	lines     []byte
	err       error
}

// importAll writes the files to the table that sum names, and counts in it. It sends one batch at a time,
// which keeps two lines with one key in order. The node writes a batch as several transactions at once.
func (g itemCommands) importAll(ctx context.Context, c *client.Client, files []string, sum *transfer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	batches := make(chan batch)
	go g.readFiles(ctx, files, batches) // it ends with ctx, or with the process if it waits for standard input
	progress := g.meter()
	defer progress.clear()
	for {
		var b batch
		var more bool
		select {
		case b, more = <-batches:
		case <-ctx.Done():
		}
		switch {
		case ctx.Err() != nil:
			return importError(sum, errors.New("the import was interrupted"), false)
		case !more:
			return nil
		case b.err != nil:
			return importError(sum, fmt.Errorf("import %s: %w", b.file, b.err), false)
		}
		done, err := persist(ctx, func(ctx context.Context) (*wire.Imported, error) {
			return c.ImportItems(ctx, sum.App, sum.Table, b.lines, b.firstLine)
		})
		answer, answered := errors.AsType[*client.Error](err)
		switch {
		case answered && answer.Code == wire.CodeBadRequest:
			return importError(sum, fmt.Errorf("import %s: %s", b.file, answer.Detail), false)
		case err != nil && ctx.Err() != nil:
			return importError(sum, errors.New("the import was interrupted"), true)
		case err != nil:
			return importError(sum, fmt.Errorf("import %s from line %d: %w", b.file, b.firstLine, err), true)
		}
		sum.Items += done.Items
		sum.Bytes += uint64(len(b.lines))
		progress.update("imported %s", sum.amount())
	}
}

// importError adds how far the import has come. partial means that a part of one more batch may be written.
func importError(sum *transfer, err error, partial bool) error {
	written := itemCount(sum.Items)
	if partial {
		written = "at least " + written
	}
	return &unfinishedError{fmt.Errorf("%w\nwrote %s to %s/%s; it is safe to repeat the import", err, written, sum.App, sum.Table)}
}

// readFiles sends the batches of all files, and then closes the channel.
func (g itemCommands) readFiles(ctx context.Context, files []string, to chan<- batch) {
	defer close(to)
	for _, file := range files {
		name := file
		if file == "-" {
			name = "standard input"
		}
		send := func(b batch) error {
			b.file = name
			select {
			case to <- b:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if err := g.readFile(file, send); err != nil {
			_ = send(batch{err: err}) // it fails only if the import has ended
			return
		}
	}
}

func (g itemCommands) readFile(file string, send func(batch) error) error {
	if file == "-" {
		return readBatches(g.env.Stdin, send)
	}
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	return readBatches(f, send)
}

// readBatches divides plain or gzipped text into batches of whole lines.
func readBatches(r io.Reader, send func(batch) error) error {
	const bufferBytes = 64 << 10
	text := bufio.NewReaderSize(r, bufferBytes)
	magic, err := text.Peek(2)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if bytes.Equal(magic, []byte{0x1f, 0x8b}) {
		unzipped, err := gzip.NewReader(text)
		if err != nil {
			return err
		}
		text = bufio.NewReaderSize(unzipped, bufferBytes)
	}
	b := batch{firstLine: 1}
	var line []byte
	for number := 1; ; number++ {
		line, err = appendLine(line[:0], text)
		atEnd := errors.Is(err, io.EOF)
		if err != nil && !atEnd {
			return fmt.Errorf("line %d: %w", number, err)
		}
		full := len(b.lines)+len(line) > batchBytes || number-b.firstLine == batchLines
		if full && len(b.lines) > 0 {
			if err := send(b); err != nil {
				return err
			}
			b = batch{firstLine: number}
		}
		b.lines = append(b.lines, line...)
		if atEnd {
			return send(b)
		}
	}
}

// appendLine appends the next line with its newline. It returns io.EOF with the last one, which has none.
func appendLine(line []byte, r *bufio.Reader) ([]byte, error) {
	for {
		part, err := r.ReadSlice('\n')
		line = append(line, part...)
		if len(line) > wire.MaxImportBytes {
			return nil, errLongLine
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
	}
}
