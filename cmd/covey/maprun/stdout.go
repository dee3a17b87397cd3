package maprun

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/covey-dev/covey/node/client"
)

// A program answers each call with the files that it has left, or else with its standard output. One call cannot tell
// a filter from a program that works in place and has found nothing to change, so the run chooses once for all inputs:
//
//   - If any input leaves files, standard output is a log, and an input that leaves no file has no result.
//   - Otherwise, if any input prints something, each input's standard output is its result, even if that is empty.
//   - Otherwise the program has produced nothing, and no file or object gets an empty result of its name.
//
// The run saves standard output as it arrives, and withdraws it when the first files do. So the order of the calls does
// not matter. The journal's lists of files tell a resumed run what was chosen.

// maxLog is the longest standard output that can be a message. A longer one is a result.
const maxLog = 64 << 10

var (
	errResultOnStdout = errors.New("it has written a result to standard output, while other inputs leave files; redirect that into a file")
	errOutdatedStdout = errors.New("its result was the standard output of an earlier version, and this version leaves files, so it must run again")
)

// stdoutChoice is what a run knows about its program. The lock of the claims guards it.
type stdoutChoice struct {
	// applies is set if the function is a program, and its results go to an --out-dir one by one.
	applies bool
	// isLog is set once an input has left files.
	isLog bool
	// saved lists the results that are standard output, while isLog is not set.
	saved []stdoutResult
	// withoutResult counts the inputs that have succeeded in this part of the run, and have no result.
	withoutResult int
}

// stdoutResult is an input whose standard output has been saved under its name.
type stdoutResult struct {
	input string
	key   []byte // see recordKey
	empty bool
	// outdated means that it is from before a --retry, so it may have been a result and no log.
	outdated bool
	// absent means that an earlier part of the run has removed the empty result.
	absent bool
}

// Correction says that an input has lost the result with which it was reported.
type Correction struct {
	// Name and Number are those of [client.MapInput].
	Name   string
	Number uint32
	// Err is set if the input has failed after all.
	Err error
}

// stdoutIsLog reports whether the run has chosen files.
func (m *Run) stdoutIsLog() bool {
	m.claims.mu.Lock()
	defer m.claims.mu.Unlock()
	return m.stdout.isLog
}

// noteStdoutLocked remembers a result that the run may have to withdraw.
func (m *Run) noteStdoutLocked(r stdoutResult) {
	if m.stdout.applies {
		m.stdout.saved = append(m.stdout.saved, r)
	}
}

// chooseFiles withdraws all results that are standard output.
func (m *Run) chooseFiles(ctx context.Context) (corrections []Correction, _ error) {
	m.claims.mu.Lock()
	defer m.claims.mu.Unlock()
	saved := m.stdout.saved
	m.stdout.saved = nil
	m.stdout.isLog = m.stdout.applies
	for _, r := range saved {
		var text []byte
		if !r.empty {
			var err error
			if text, err = m.to.head(ctx, r.input, maxLog+1); err != nil {
				return nil, err
			}
		}
		c, err := m.withdrawLocked(ctx, r)
		if err != nil {
			return nil, err
		}
		if r.outdated {
			c.Err = errOutdatedStdout
		} else {
			c.Err = m.logStdoutLocked(r.input, text)
		}
		if c.Err == nil {
			if err := m.saveFiles(ctx, r.input, nil, record{Key: r.key, Outcome: Outcome{Version: m.opts.Version}}); err != nil {
				return nil, err
			}
		}
		corrections = append(corrections, c)
	}
	return corrections, nil
}

// withdrawLocked removes a result, and frees its name.
func (m *Run) withdrawLocked(ctx context.Context, r stdoutResult) (c Correction, _ error) {
	c.Name, c.Number = m.source.inputOf(r.input)
	delete(m.claims.owners, shortHash([]byte(r.input)))
	return c, m.to.remove(ctx, r.input)
}

// saveNoResult records an input that has left no file, after the run has chosen files.
func (m *Run) saveNoResult(ctx context.Context, r client.MapResult, report *Report) (err error) {
	input := m.source.resultName(r.Name, r.Number)
	var text []byte
	if r.Call.Output == nil {
		text, err = io.ReadAll(io.LimitReader(report.Response, maxLog+1))
	} else {
		// The call began before the choice, so the cluster has written the object, perhaps over another input's file.
		if report.Rejected, err = m.claimNames(ctx, r, []string{input}); err != nil || len(report.Rejected) > 0 {
			return err
		}
		text, err = m.to.head(ctx, input, maxLog+1)
	}
	if err != nil {
		return err
	}
	m.claims.mu.Lock()
	defer m.claims.mu.Unlock()
	if r.Call.Output == nil {
		err = m.removeEarlierLocked(ctx, input, false)
	} else {
		_, err = m.withdrawLocked(ctx, stdoutResult{input: input})
	}
	if err != nil {
		return err
	}
	if err := m.logStdoutLocked(input, text); err != nil {
		report.Rejected = []Rejection{{r.Name, r.Number, err}}
		return nil
	}
	return m.saveFiles(ctx, input, nil, record{Key: m.key(r.Name, r.Number, r.Digest), Outcome: report.Outcome})
}

// logStdoutLocked shows what an input has printed. It returns an error instead if that is data, which would be lost.
func (m *Run) logStdoutLocked(input string, text []byte) error {
	if len(text) > maxLog || bytes.IndexByte(text, 0) >= 0 {
		return errResultOnStdout
	}
	m.stdout.withoutResult++
	for line := range strings.Lines(string(text)) {
		m.source.Say("%s: %s", input, strings.TrimRight(line, "\r\n"))
	}
	return nil
}

// Finish completes the results after every input has had its outcome.
func (m *Run) Finish(ctx context.Context) (corrections []Correction, _ error) {
	m.claims.mu.Lock()
	defer m.claims.mu.Unlock()
	// An empty file with a line's number cannot be taken for its input.
	keep := m.source.lines != nil || slices.ContainsFunc(m.stdout.saved, func(r stdoutResult) bool { return !r.empty })
	for _, r := range m.stdout.saved {
		var err error
		if !keep {
			var c Correction
			c, err = m.withdrawLocked(ctx, r)
			corrections = append(corrections, c)
			m.stdout.withoutResult++
		} else if r.absent && m.to.accepts(r.input) {
			err = m.to.saveFiles(ctx, []file{{name: r.input, content: io.NewSectionReader(bytes.NewReader(nil), 0, 0)}})
		}
		if err != nil {
			return nil, err
		}
	}
	if n := m.stdout.withoutResult; n > 0 {
		m.source.Say("inputs without a result, because the program has created or changed no file for them: %d", n)
	}
	return corrections, nil
}
