package maprun

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
)

// Report is what the user is told about an input.
type Report struct {
	Outcome
	// If the run has an OutDir, Output is the file or the object that has the result. Outputs replaces it if the function has named them.
	Output  string
	Outputs []string
	// Response is the result to print, or nil.
	Response *io.SectionReader
	// Rejected is empty unless the input's result cannot be kept. The input is then the last one. Those before it have
	// been reported as successes, and have now lost their results.
	Rejected []Rejection
	// Corrections concern earlier inputs, and precede all else.
	Corrections []Correction
}

// Record saves an input's outcome, or loads it if an earlier part of the run has saved it. It then calls show,
// unless the result is in the OutDir already. The report's Response is valid until show returns.
func (m *Run) Record(ctx context.Context, r client.MapResult, outcome Outcome, show func(Report) error) (err error) {
	if hasFiles(r) && (m.to == nil || m.source.Batch > 0) {
		return project.Inputf("the function's results are files; add --out-dir, and leave out any --batch")
	}
	report := Report{Outcome: outcome, Response: io.NewSectionReader(bytes.NewReader(r.Body), 0, int64(len(r.Body)))}
	if r.File != "" {
		file, err := os.Open(r.File)
		if err != nil {
			return err
		}
		defer file.Close()
		report.Response = io.NewSectionReader(file, 0, r.Call.Bytes)
	}
	if r.Err != nil && m.to != nil {
		if err := m.removeEarlier(ctx, m.source.resultName(r.Name, r.Number)); err != nil {
			return fmt.Errorf("remove an earlier result: %w", err)
		}
	}
	switch {
	case r.Saved && r.Err == nil && m.to != nil:
		return nil
	case r.Saved:
		report.Outcome, report.Response, err = m.load(r)
	case r.Err == nil && m.to != nil:
		err = m.saveResult(ctx, r, &report)
	default:
		err = m.saveOutcome(r, outcome, report.Response)
	}
	if err != nil {
		return fmt.Errorf("save a result: %w", err)
	}
	if r.Err != nil || m.to != nil {
		report.Response = nil
	}
	m.rejected += len(report.Rejected)
	for _, c := range report.Corrections {
		if c.Err != nil {
			m.rejected++
		}
	}
	return show(report)
}

// Correct moves the inputs that the run has rejected from the successes to the failures.
func (m *Run) Correct(p client.MapProgress) client.MapProgress {
	p.Succeeded -= m.rejected
	p.Failed += m.rejected
	return p
}

// saveResult stores a result in the destination, and completes its report.
func (m *Run) saveResult(ctx context.Context, r client.MapResult, report *Report) (err error) {
	input := m.source.resultName(r.Name, r.Number)
	named := hasFiles(r) || r.Call.Name != "" && m.source.Batch == 0
	if hasFiles(r) {
		if report.Corrections, err = m.chooseFiles(ctx); err != nil {
			return err
		}
	} else if m.stdoutIsLog() {
		return m.saveNoResult(ctx, r, report)
	}
	files := []file{{name: input}}
	if named {
		if files, err = filesOf(r, report.Response); err != nil {
			report.Rejected = []Rejection{{r.Name, r.Number, err}}
			return m.removeEarlier(ctx, input)
		}
	}
	if report.Rejected, err = m.claimNames(ctx, r, namesOf(files)); err != nil || len(report.Rejected) > 0 {
		return err
	}
	saved := record{Key: m.key(r.Name, r.Number, r.Digest), Outcome: report.Outcome}
	if named {
		for _, f := range files {
			report.Outputs = append(report.Outputs, m.to.locate(f.name))
		}
		return m.saveFiles(ctx, input, files, saved)
	}
	report.Output = m.to.locate(input)
	saved.Empty = r.Call.Bytes == 0
	m.claims.mu.Lock()
	m.noteStdoutLocked(stdoutResult{input: input, key: saved.Key, empty: saved.Empty})
	m.claims.mu.Unlock()
	if saved.Sum, err = m.to.save(input, r); err != nil || m.journal == nil {
		return err
	}
	return m.journal.append(saved, nil)
}

// saveOutcome stores a failure or a printed result in the journal.
func (m *Run) saveOutcome(r client.MapResult, outcome Outcome, result *io.SectionReader) error {
	cancelled := r.Call != nil && r.Call.Status == wire.InvocationCancelled // a resumed run repeats it
	if m.journal == nil || cancelled {
		return nil
	}
	saved := record{Key: m.key(r.Name, r.Number, r.Digest), Outcome: outcome}
	if r.Err != nil {
		return m.journal.append(saved, nil)
	}
	saved.Sum = fmt.Sprintf("%x", r.SHA256)
	saved.Bytes = result.Size()
	if m.journal.length()+saved.Bytes <= maxPrintedJournal {
		return m.journal.append(saved, io.NewSectionReader(result, 0, result.Size()))
	}
	if !m.full {
		m.source.Say("the results exceed %s, so --resume and --retry would compute the later ones again; with --out-dir they would not", setting.Rounded(maxPrintedJournal))
	}
	m.full = true
	return nil
}
