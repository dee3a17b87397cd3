package cli

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// linesBatchBytes keeps the messages of a request within one transaction, and out of the blob store.
	linesBatchBytes = 192 << 10
	// lineFieldBytes is about what a message takes there besides its payload and its options.
	lineFieldBytes = 256
)

// publishLines is `covey queue send --lines`. It checks all lines before it sends any, and sends them in their order.
func (g sourceCommands) publishLines(cmd *cobra.Command, c *client.Client, p *publishFlags, to origin) error {
	if p.id != "" {
		return usagef("--id names one event, so it cannot be used with JSON Lines; to send the input as one event, pass --lines=false")
	}
	shared, err := p.event(cmd)
	if err != nil {
		return err
	}
	if shared.ContentType = p.contentType; p.contentType == "" {
		shared.ContentType = "application/json"
	}
	input := new(spool)
	defer input.close()
	total, err := p.checkLines(cmd, input, maxBodyOf(cmd.Context(), c, to.app))
	if err != nil {
		return err
	}
	options, _ := json.Marshal(shared) // it holds only strings and numbers
	sender := &lineSender{g: g, cmd: cmd, c: c, to: to, all: []wire.Published{}}
	bar := g.reporter().Bar("sending", total)
	defer bar.Exit() //nolint:errcheck // it only clears the display
	seen := lineCounts{}
	err = eachLine(input.reader(), func(number int, line []byte) error {
		cost := lineFieldBytes + len(options) + len(line)
		if sender.bytes+cost > linesBatchBytes {
			_ = bar.Add(len(sender.batch)) // a display error must not fail the command
			if err := sender.flush(); err != nil {
				return err
			}
		}
		event := shared
		event.Text = string(line)
		if event.Replace && event.Dedup != "" { // an edited line must find the message that it replaces
			event.Dedup += "/" + strconv.Itoa(number)
		} else if event.Dedup != "" {
			event.Dedup += "/" + seen.identify(line)
		}
		sender.add(number, event, cost)
		return nil
	})
	if err == nil {
		err = sender.flush()
	}
	if err != nil || !g.json() {
		return err
	}
	return g.printJSON(sender.all)
}

// lineCounts counts equal lines by their hash.
type lineCounts map[[16]byte]int

// identify counts a line, and returns a name for it that stays the same if other lines are added, removed or moved.
func (c lineCounts) identify(line []byte) string {
	sum := sha256.Sum256(line)
	hash := [16]byte(sum[:])
	c[hash]++
	return fmt.Sprintf("%x/%d", hash, c[hash])
}

// checkLines copies the input to w, and returns how many messages it has.
func (in *payloadFlags) checkLines(cmd *cobra.Command, w io.Writer, maxBody func() (int64, error)) (count int64, _ error) {
	from, closeInput, err := in.open(cmd)
	if err != nil {
		return 0, err
	}
	defer closeInput()
	if from == nil {
		return 0, usagef("--lines needs --file, --data or piped standard input")
	}
	limit, err := maxBody()
	if err != nil {
		return 0, fmt.Errorf("ask for the limit of a payload: %w", err)
	}
	lines := bufio.NewScanner(io.TeeReader(textfile.NewLineReader(from), w))
	lines.Buffer(nil, int(limit)+1)
	number := 1
	for ; lines.Scan(); number++ {
		line := bytes.TrimSpace(lines.Bytes())
		if len(line) == 0 {
			continue
		}
		if !json.Valid(line) && lines.Err() == nil { // after an error, the line may be incomplete
			return 0, usagef("line %d is not JSON, so nothing was sent: %w", number, json.Unmarshal(line, new(any)))
		}
		count++
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return 0, fmt.Errorf("line %d: %w", number, &payloadTooLargeError{limit})
	} else if err := lines.Err(); err != nil {
		return 0, usagef("read the lines: %w", err)
	}
	return count, nil
}

// eachLine visits the lines that are not blank, with their numbers.
func eachLine(r io.Reader, visit func(number int, line []byte) error) error {
	lines := bufio.NewReaderSize(r, 64<<10)
	for number := 1; ; number++ {
		line, readErr := lines.ReadBytes('\n')
		if readErr != nil && !errors.Is(readErr, io.EOF) {
			return fmt.Errorf("read the lines: %w", readErr)
		}
		if line = bytes.TrimSpace(line); len(line) > 0 {
			if err := visit(number, line); err != nil {
				return err
			}
		}
		if readErr != nil {
			return nil
		}
	}
}

// lineSender gathers messages into requests, and prints their IDs.
type lineSender struct {
	g   sourceCommands
	cmd *cobra.Command
	c   *client.Client
	to  origin

	batch []wire.Publication
	// first and last are the numbers of the batch's lines.
	first, last, bytes int
	// all is only kept for JSON.
	all []wire.Published
}

func (s *lineSender) add(number int, event wire.Publication, cost int) {
	if len(s.batch) == 0 {
		s.first = number
	}
	s.last = number
	s.batch = append(s.batch, event)
	s.bytes += cost
}

func (s *lineSender) flush() error {
	if len(s.batch) == 0 {
		return nil
	}
	published, err := s.c.Publish(s.cmd.Context(), s.to.app, s.to.kind, s.to.name, s.batch...)
	if err != nil {
		return fmt.Errorf("publish lines %d to %d to %s %s (all earlier lines are stored, and no later ones): %w", s.first, s.last, s.to.kind, s.to.name, err)
	}
	s.batch, s.bytes = s.batch[:0], 0
	if s.g.json() {
		s.all = append(s.all, published...)
		return nil
	}
	var ids bytes.Buffer
	for _, e := range published {
		ids.WriteString(e.ID + "\n")
	}
	_, err = ids.WriteTo(s.g.env.Stdout)
	return err
}
