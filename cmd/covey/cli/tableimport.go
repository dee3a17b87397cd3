package cli

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// batchBytes and batchLines limit a request of an import, unless one line is longer. The size is
// below nginx's default limit.
const batchBytes, batchLines = 1_000_000, 4000

var errLongLine = fmt.Errorf("it is longer than %s, and an item has at most 400 KB; want one item on each line", size(wire.MaxImportBytes))

var errImportInterrupted = errors.New("the import was interrupted")

func (g itemCommands) importCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "import [APP/]NAME FILE...", Short: "Read items in DynamoDB's export format into a typed table",
		Long: `Write items to a typed table. A FILE holds DynamoDB's JSON, with one {"Item":{...}} on each line,
and may be gzipped. It may also be - for standard input, or the directory of DynamoDB's
export to S3, whose data/*.json.gz are read.

Each item replaces the one with its key, so of two lines with one key the later wins. The
table's triggers get an event for each item that is new or differs. If the table has an expiry,
items whose date has passed vanish at once.

All lines are checked before the first write, and the error names a bad one. One file of up to a few
hundred small items is one transaction. More take several, and a failure or an interrupt leaves a
part of them written, so the command asks first if the table has items. It is safe to repeat an
import. It needs the invoke scope.`,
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
			inputs, err := importInputs(files)
			defer closeInputs(inputs)
			if err != nil {
				return err
			}
			check, err := g.checkAll(cmd.Context(), c, inputs, sum)
			if err != nil {
				return &unfinishedError{fmt.Errorf("%w\nwrote nothing to %s/%s", err, app, name)}
			}
			if check.Transactions > 1 && !check.Empty {
				const risk = "write to %s/%s, which has items, in %d transactions, so that a failure or an interrupt leaves a mix of old and new items"
				if err := g.ask(cmd, fmt.Sprintf(risk, app, name, check.Transactions)); err != nil {
					return err
				}
			}
			if err := g.importAll(cmd.Context(), c, inputs, sum); err != nil {
				return err
			}
			sum.TookMS = time.Since(started).Milliseconds()
			return g.printLine(sum, "imported %s into %s/%s in %v", sum.amount(), app, name, sum.took())
		}),
	}
	yesFlag(cmd)
	return cmd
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

// importInput is a file of items, which an import reads twice.
type importInput struct {
	file string
	// spool gets a copy of standard input or a pipe during the first reading. It is nil for a regular file.
	spool   *os.File
	spooled bool
}

// importInputs returns an input for each file. The caller must close them, even after an error.
func importInputs(files []string) (inputs []*importInput, err error) {
	for _, file := range files {
		in := &importInput{file: file}
		if info, statErr := os.Stat(file); file == "-" || statErr == nil && !info.Mode().IsRegular() {
			if in.spool, err = os.CreateTemp("", "covey-import-"); err != nil {
				return inputs, fmt.Errorf("keep a copy of %s: %w", in.name(), err)
			}
			_ = os.Remove(in.spool.Name()) // otherwise it stays in the temporary directory
		}
		inputs = append(inputs, in)
	}
	return inputs, nil
}

func closeInputs(inputs []*importInput) {
	for _, in := range inputs {
		if in.spool != nil {
			_ = in.spool.Close() // its content is no longer needed
		}
	}
}

func (in *importInput) name() string {
	if in.file == "-" {
		return "standard input"
	}
	return in.file
}

func (in *importInput) read(stdin io.Reader, send func(batch) error) error {
	if in.spooled {
		return readBatches(io.NewSectionReader(in.spool, 0, math.MaxInt64), send)
	}
	from := stdin
	if in.file != "-" {
		f, err := os.Open(in.file)
		if err != nil {
			return err
		}
		defer f.Close()
		from = f
	}
	if in.spool != nil {
		from = io.TeeReader(from, in.spool)
		in.spooled = true
	}
	return readBatches(from, send)
}

// checkAll has the node validate every line for the table that sum names, and adds up the answers.
func (g itemCommands) checkAll(ctx context.Context, c *client.Client, inputs []*importInput, sum *transfer) (all wire.ImportCheck, _ error) {
	progress := g.meter()
	defer progress.clear()
	var checked uint64
	err := g.eachBatch(ctx, inputs, func(b batch) error {
		check, err := persist(ctx, func(ctx context.Context) (*wire.ImportCheck, error) {
			return c.CheckImport(ctx, sum.App, sum.Table, b.lines, b.firstLine)
		})
		if err != nil {
			return err
		}
		all.Transactions += check.Transactions
		all.Empty = check.Empty
		checked += uint64(bytes.Count(b.lines, []byte("\n")))
		progress.update("checked %d lines", checked)
		return nil
	})
	return all, err
}

// importAll writes the inputs to the table that sum names, and counts in it. It sends one batch at a time,
// which keeps two lines with one key in order. The node writes a batch as several transactions at once.
func (g itemCommands) importAll(ctx context.Context, c *client.Client, inputs []*importInput, sum *transfer) error {
	progress := g.meter()
	defer progress.clear()
	partial := false // a part of one more batch may be written
	err := g.eachBatch(ctx, inputs, func(b batch) error {
		done, err := persist(ctx, func(ctx context.Context) (*wire.Imported, error) {
			return c.ImportItems(ctx, sum.App, sum.Table, b.lines, b.firstLine)
		})
		if err != nil {
			partial = true
			return err
		}
		sum.Items += done.Items
		sum.Bytes += uint64(len(b.lines))
		progress.update("imported %s", sum.amount())
		return nil
	})
	if err == nil {
		return nil
	}
	written := itemCount(sum.Items)
	if partial {
		written = "at least " + written
	}
	return &unfinishedError{fmt.Errorf("%w\nwrote %s to %s/%s; it is safe to repeat the import, with --yes", err, written, sum.App, sum.Table)}
}

// eachBatch passes the batches of all inputs to send, until that fails. Its error says where.
func (g itemCommands) eachBatch(ctx context.Context, inputs []*importInput, send func(batch) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	batches := make(chan batch)
	go g.readInputs(ctx, inputs, batches) // it ends with ctx, or with the process if it waits for standard input
	for {
		var b batch
		var more bool
		select {
		case b, more = <-batches:
		case <-ctx.Done():
		}
		switch {
		case ctx.Err() != nil:
			return errImportInterrupted
		case !more:
			return nil
		case b.err != nil:
			return fmt.Errorf("import %s: %w", b.file, b.err)
		}
		err := send(b)
		answer, answered := errors.AsType[*client.Error](err)
		switch {
		case answered && answer.Code == wire.CodeBadRequest:
			return fmt.Errorf("import %s: %s", b.file, answer.Detail)
		case err != nil && ctx.Err() != nil:
			return errImportInterrupted
		case err != nil:
			return fmt.Errorf("import %s from line %d: %w", b.file, b.firstLine, err)
		}
	}
}

// readInputs sends the batches of all inputs, and then closes the channel.
func (g itemCommands) readInputs(ctx context.Context, inputs []*importInput, to chan<- batch) {
	defer close(to)
	for _, in := range inputs {
		send := func(b batch) error {
			b.file = in.name()
			select {
			case to <- b:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if err := in.read(g.env.Stdin, send); err != nil {
			_ = send(batch{err: err}) // it fails only if the import has ended
			return
		}
	}
}

// readBatches divides plain or gzipped text into batches of whole lines.
func readBatches(r io.Reader, send func(batch) error) error {
	const bufferBytes = 64 << 10
	text := bufio.NewReaderSize(r, bufferBytes)
	magic, err := text.Peek(2)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	r = text
	if bytes.Equal(magic, []byte{0x1f, 0x8b}) {
		if r, err = gzip.NewReader(text); err != nil {
			return err
		}
	}
	text = bufio.NewReaderSize(textfile.NewLineReader(r), bufferBytes)
	b := batch{firstLine: 1}
	var line []byte
	for number := 1; ; number++ {
		line, err = appendLine(line[:0], text)
		atEnd := errors.Is(err, io.EOF)
		if errors.Is(err, textfile.ErrEncoding) { // it names the line
			return err
		} else if err != nil && !atEnd {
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
