package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// ANSI escape sequences. All modern terminals support them, so terminfo is not needed.
const (
	ansiEnter   = "\x1b[?1049h\x1b[?25l" // switch to the alternate screen and hide the cursor
	ansiLeave   = "\x1b[?25h\x1b[?1049l"
	ansiHome    = "\x1b[H"
	ansiLineEnd = "\x1b[K\r\n" // clear to the end of the line, then start a new one
	ansiWipe    = "\x1b[J"     // clear to the end of the screen
	ansiInverse = "\x1b[7m"
	ansiDim     = "\x1b[2m"
	ansiPlain   = "\x1b[0m"
)

const (
	// topResize is how often the terminal size is polled. Polling is cheap and, unlike
	// SIGWINCH, portable.
	topResize = 200 * time.Millisecond
	// topBackoff is the delay before reconnecting a broken stream.
	topBackoff = time.Second
	// topGrace is how late a report may be before the stream is considered dead. Nodes
	// wait up to 2 s for each other.
	topGrace = 8 * time.Second
)

// topUpdate is a report or a stream error.
type topUpdate struct {
	top *wire.Top
	err error
}

// watchTop runs the interactive view until the user quits or ctx is done. It always
// restores the terminal, even after a panic.
func watchTop(ctx context.Context, sess *session, c *client.Client, query wire.TopQuery, order topOrder) error {
	in := sess.env.Stdin.(*os.File)
	out := unescaped(sess.env.Stdout).(*os.File)
	before, err := term.MakeRaw(int(in.Fd()))
	if err != nil {
		return fmt.Errorf("set up terminal: %w", err)
	}
	defer func() {
		_, _ = out.WriteString(ansiLeave)
		_ = term.Restore(int(in.Fd()), before)
	}()
	if _, err := out.WriteString(ansiEnter); err != nil {
		return fmt.Errorf("write to terminal: %w", err)
	}
	keys := make(chan byte)
	// A terminal read cannot be interrupted, so this goroutine lives until the next key
	// or process exit.
	go readKeys(ctx, in, keys)
	ctx, cancel := context.WithCancel(ctx)
	updates := make(chan topUpdate)
	ended := make(chan struct{})
	go func() { // exits when ctx is done
		defer close(ended)
		followTop(ctx, c, query, updates)
	}()
	defer func() {
		cancel()
		<-ended
	}()
	s := &topScreen{out: out, order: order, interval: query.Interval, size: func() (int, int) {
		width, height, err := term.GetSize(int(out.Fd()))
		if err != nil || width <= 0 || height <= 0 {
			return 80, 24
		}
		return width, height
	}}
	return s.run(ctx, keys, updates)
}

// readKeys forwards keystrokes.
func readKeys(ctx context.Context, in io.Reader, keys chan<- byte) {
	buf := make([]byte, 1)
	for {
		if n, err := in.Read(buf); err != nil || n == 0 {
			return
		}
		select {
		case keys <- buf[0]:
		case <-ctx.Done():
			return
		}
	}
}

// followTop streams reports from any node, reporting errors and reconnecting.
func followTop(ctx context.Context, c *client.Client, query wire.TopQuery, updates chan<- topUpdate) {
	send := func(n topUpdate) {
		select {
		case updates <- n:
		case <-ctx.Done():
		}
	}
	for ctx.Err() == nil {
		err := followOnce(ctx, c, query, func(top *wire.Top) { send(topUpdate{top: top}) })
		if err == nil {
			err = fmt.Errorf("the node ended the stream: %w", client.ErrUnavailable)
		}
		send(topUpdate{err: err})
		select {
		case <-ctx.Done():
		case <-time.After(topBackoff):
		}
	}
}

// followOnce reads one stream until it closes. A stalled stream is cancelled, since its
// node has probably died.
func followOnce(ctx context.Context, c *client.Client, query wire.TopQuery, send func(*wire.Top)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	dead := time.AfterFunc(query.Interval+topGrace, func() {
		cancel(fmt.Errorf("no report for %v: %w", query.Interval+topGrace, client.ErrUnavailable))
	})
	defer dead.Stop()
	for top, err := range c.Top(ctx, query) {
		if err != nil {
			return err
		}
		dead.Reset(query.Interval + topGrace)
		send(&top)
	}
	return context.Cause(ctx)
}

// topScreen holds the state of the interactive view.
type topScreen struct {
	out      io.Writer
	size     func() (width, height int)
	interval time.Duration

	order         topOrder
	top           *wire.Top // the newest report, nil before the first
	err           error     // the latest stream error, if any
	width, height int
}

// run redraws after each report, keystroke and resize.
func (s *topScreen) run(ctx context.Context, keys <-chan byte, updates <-chan topUpdate) error {
	tick := time.NewTicker(topResize)
	defer tick.Stop()
	s.width, s.height = s.size()
	for {
		if err := s.draw(); err != nil {
			return fmt.Errorf("write to terminal: %w", err)
		}
		for redraw := false; !redraw; {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case n := <-updates:
				redraw = true
				s.err = n.err
				if n.top != nil {
					s.top = n.top
				}
				if n.err != nil && !retryable(n.err) {
					return fmt.Errorf("watch cluster: %w", n.err)
				}
			case key := <-keys:
				if s.press(key) {
					return nil
				}
				redraw = true
			case <-tick.C:
				width, height := s.size()
				redraw = width != s.width || height != s.height
				s.width = width
				s.height = height
			}
		}
	}
}

// retryable reports whether reconnecting could fix err.
func retryable(err error) bool {
	code := exitCode(context.Background(), err)
	return code != ExitDenied && code != ExitUsage && code != ExitNotFound
}

// ctrlC is the byte that Ctrl-C sends in raw mode.
const ctrlC = 3

// press handles a key and reports whether to quit.
func (s *topScreen) press(key byte) (end bool) {
	switch key {
	case 'q', 'Q', ctrlC:
		return true
	case 'r':
		s.order.reverse = !s.order.reverse
	default:
		for _, o := range topSorts() {
			if o.key == key {
				s.order = topOrder{by: o.name}
			}
		}
	}
	return false
}

// draw overwrites the screen in a single write, to avoid flicker.
func (s *topScreen) draw() error {
	var b strings.Builder
	b.WriteString(ansiHome)
	lines := s.lines()
	for i, line := range lines {
		style := ""
		switch {
		case isTitle(line):
			style = ansiInverse
			line += strings.Repeat(" ", max(s.width-len([]rune(line)), 0))
		case i == len(lines)-1:
			style = ansiDim
		}
		if style != "" {
			line = style + line + ansiPlain
		}
		b.WriteString(line)
		if i < len(lines)-1 {
			b.WriteString(ansiLineEnd)
		}
	}
	b.WriteString("\x1b[K" + ansiWipe)
	_, err := io.WriteString(s.out, b.String())
	return err
}

func isTitle(line string) bool {
	return strings.HasPrefix(line, "NODE ") || strings.HasPrefix(line, "FUNCTION ")
}

// lines returns the unstyled screen: the report and a footer with the error or key
// help.
func (s *topScreen) lines() []string {
	foot := fmt.Sprintf("every %v, by %s", s.interval, s.order.by)
	if s.order.reverse {
		foot += " reversed"
	}
	foot += "   q quit  r reverse  sort:"
	for _, o := range topSorts() {
		foot += fmt.Sprintf(" %c %s", o.key, o.name)
	}
	if s.err != nil {
		foot = "trying again: " + s.err.Error()
		if s.top != nil {
			foot = fmt.Sprintf("as of %s, trying again: %v", s.top.Time.Local().Format("15:04:05"), s.err)
		}
	}
	body := []string{"Waiting for the first report…"}
	if s.top != nil {
		body = topLines(s.top, s.order, s.width, max(s.height-1, 1))
	}
	for len(body) < s.height-1 {
		body = append(body, "")
	}
	body = body[:max(min(len(body), s.height-1), 0)]
	return append(body, cut(strings.ReplaceAll(foot, "\n", " "), s.width))
}
