package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/cmd/covey/maprun"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	mapBarWidth = 20
	// maxParsedResult is the largest result that `covey map` looks into before it prints it.
	maxParsedResult = 16 << 20
	// sniffedTail is how much of the end of a larger one says whether it is text.
	sniffedTail = 64 << 10
)

// mapOutput writes the results, the progress and the summary of `covey map`.
type mapOutput struct {
	*printer
	opts     *client.MapOptions
	failures mapFailures
	names    map[string]string // of nodes, by ID
	// listNodes returns the names of the present nodes.
	listNodes func() map[string]string
	// locate is [maprun.Run.Locate].
	locate func(name string, number uint32) (file string, line uint32)
	// waitsFor is that of the last progress.
	waitsFor string
	// slow is the last input that was named as a straggler.
	slow   string
	stdout *bufio.Writer
	meter  *meter
	began  time.Time
	// interactive is set if the results go to a terminal, which they share with the progress.
	interactive bool
}

// mapLine is what `covey map -o json` prints for an input. A success has at most one of Result, Text, Base64, Output and Outputs.
// An input gets a second line if it loses its result.
type mapLine struct {
	Line    uint32          `json:"line,omitempty"`
	File    string          `json:"file,omitempty"`
	Status  string          `json:"status"`
	Result  json.RawMessage `json:"result,omitempty"`
	Text    *string         `json:"text,omitempty"`
	Base64  []byte          `json:"base64,omitempty"`
	Output  string          `json:"output,omitempty"`
	Outputs []string        `json:"outputs,omitempty"`
	maprun.Outcome
}

// mapSummary is the last line that `covey map -o json` prints to standard error, before any error.
type mapSummary struct {
	Run       string        `json:"run"`
	Version   uint64        `json:"version"`
	Succeeded int           `json:"succeeded"`
	Failed    int           `json:"failed"`
	Earlier   int           `json:"earlier"`
	Cancelled int           `json:"cancelled"`
	Left      int           `json:"left"`
	Took      wire.Duration `json:"took_ms"`
	// Complete means that every input has had its outcome.
	Complete bool      `json:"complete"`
	Nodes    []mapNode `json:"nodes"`
}

type mapNode struct {
	Name   string        `json:"name"`
	Calls  int           `json:"calls"`
	Failed int           `json:"failed"`
	Took   wire.Duration `json:"took_ms"`
}

func newMapOutput(p *printer, opts *client.MapOptions) *mapOutput {
	o := &mapOutput{printer: p, opts: opts, stdout: bufio.NewWriter(p.env.Stdout), meter: p.meter(), interactive: terminal(p.env.Stdout)}
	if terminal(p.env.Stderr) { // also with -o json, whose results usually go to a file
		o.meter.to.Terminal = unescaped(p.env.Stderr)
	}
	return o
}

// begin must precede the first result.
func (o *mapOutput) begin(ctx context.Context, c *client.Client, run *maprun.Run) {
	o.locate = run.Locate
	o.listNodes = func() map[string]string { return nodeNames(ctx, c) }
	o.names = o.listNodes()
	o.failures = mapFailures{say: o.note, label: o.label, hint: run.EncodingHint, log: func(call *wire.Invocation) []string { return lastLogLines(ctx, c, call, o.opts.Version) }}
	o.began = time.Now()
}

// note writes a line to standard error, in place of the progress.
func (o *mapOutput) note(format string, args ...any) {
	o.meter.clear()
	o.say(format, args...)
}

// result prints an input's outcome.
func (o *mapOutput) result(r client.MapResult, report maprun.Report) error {
	if err := o.correct(report.Corrections); err != nil {
		return err
	}
	if len(report.Rejected) > 0 {
		return o.reject(report)
	}
	line := mapLine{Line: r.Number, File: r.Name, Status: wire.InvocationSucceeded, Output: report.Output, Outputs: report.Outputs, Outcome: report.Outcome}
	if r.Err != nil {
		line.Status = wire.InvocationFailed
	}
	if o.interactive && (o.json() || report.Response != nil) {
		o.meter.clear()
		defer o.stdout.Flush() // the next write returns its error
	}
	return o.print(line, report.Response)
}

// correct prints the inputs that have lost the results which they were reported with.
func (o *mapOutput) correct(corrections []maprun.Correction) error {
	for _, c := range corrections {
		line := mapLine{Line: c.Number, File: c.Name, Status: wire.InvocationSucceeded, Outcome: maprun.Outcome{Version: o.opts.Version}}
		if c.Err != nil {
			o.failures.add(client.MapResult{Name: c.Name, Number: c.Number, Err: c.Err}, true)
			line.Status = wire.InvocationFailed
			line.Error = c.Err.Error()
		}
		if err := o.print(line, nil); err != nil {
			return err
		}
	}
	return nil
}

func (o *mapOutput) label(name string, number uint32) string {
	return cell(maprun.Label(o.locate(name, number)))
}

// reject prints the inputs whose results the run cannot keep. Only the last belongs to the report's call.
func (o *mapOutput) reject(report maprun.Report) error {
	for i, r := range report.Rejected {
		o.failures.add(client.MapResult{Name: r.Name, Number: r.Number, Err: r.Err}, true)
		line := mapLine{Line: r.Number, File: r.Name, Status: wire.InvocationFailed, Outcome: maprun.Outcome{Version: o.opts.Version}}
		if i == len(report.Rejected)-1 {
			line.Outcome = report.Outcome
		}
		line.Error = r.Err.Error()
		if err := o.print(line, nil); err != nil {
			return err
		}
	}
	return nil
}

func (o *mapOutput) outcomeOf(r client.MapResult) maprun.Outcome {
	outcome := maprun.Outcome{Version: o.opts.Version}
	if r.Call != nil {
		outcome = maprun.Outcome{ID: r.Call.ID, Version: cmp.Or(r.Call.Version, o.opts.Version), Node: o.nodeName(r.Call.Node), Attempts: r.Call.Attempts, Took: r.Call.Took}
	}
	if r.Call != nil && r.Err == nil && o.opts.Batch == 0 {
		outcome.ContentType = fmt.Sprintf("%.200s", r.Call.ContentType)
	}
	if r.Err != nil {
		outcome.Error = fmt.Sprintf("%.2000s", r.Err.Error())
	}
	if raised, ok := errors.AsType[*client.Error](r.Err); ok && raised.Problem.Error != nil {
		outcome.ErrorType = raised.Problem.Error.Type
	}
	return outcome
}

// print writes an input's line or its response, which may be nil.
func (o *mapOutput) print(line mapLine, response *io.SectionReader) error {
	line.File, line.Line = o.locate(line.File, line.Line)
	if response != nil && response.Size() > maxParsedResult {
		return o.printLarge(line, response)
	}
	if response != nil {
		body := make([]byte, response.Size())
		if _, err := io.ReadFull(response, body); err != nil {
			return err
		}
		if !o.json() {
			return o.printResponse(line, body)
		}
		line.setResponse(body)
	}
	if !o.json() {
		return nil
	}
	e := json.NewEncoder(o.stdout)
	e.SetEscapeHTML(false)
	return e.Encode(line)
}

// setResponse puts a response into the field for its media type. Only without a type does the content decide,
// because Lambda's runtimes and most programs name none for their JSON.
func (l *mapLine) setResponse(body []byte) {
	mayBeJSON := l.ContentType == "" || maprun.IsJSONType(l.ContentType)
	mayBeText := mayBeJSON || strings.HasPrefix(l.ContentType, "text/") || len(body) == 0 // an empty base64 would be omitted
	switch {
	case !mayBeText || !utf8.Valid(body):
		l.Base64 = body
	case mayBeJSON && json.Valid(body):
		l.Result = body
	default:
		l.Text = new(string(body))
	}
}

// printLarge streams a response, as it is or in base64. A write to o.stdout returns the error of any earlier one.
func (o *mapOutput) printLarge(line mapLine, response *io.SectionReader) error {
	if !o.json() {
		tail := make([]byte, sniffedTail)
		if _, err := response.ReadAt(tail, response.Size()-sniffedTail); err != nil {
			return err
		}
		tail = bytes.TrimLeftFunc(tail, func(r rune) bool { return r == utf8.RuneError }) // it may begin inside a character
		complete := bytes.HasSuffix(tail, []byte("\n")) || len(tail) < sniffedTail-utf8.UTFMax || isBinary(line.ContentType, tail)
		if _, err := io.Copy(o.stdout, response); err != nil || complete {
			return err
		}
		return o.stdout.WriteByte('\n')
	}
	head, err := json.Marshal(line)
	if err != nil {
		return err
	}
	fmt.Fprintf(o.stdout, `%s,"base64":"`, bytes.TrimSuffix(head, []byte("}")))
	encoder := base64.NewEncoder(base64.StdEncoding, o.stdout)
	if _, err := io.Copy(encoder, response); err != nil {
		return err
	}
	_ = encoder.Close()
	_, err = o.stdout.WriteString("\"}\n")
	return err
}

// nodeName returns a node's name, or else its ID. It asks the cluster once about a node that has joined during the run.
func (o *mapOutput) nodeName(id string) string {
	if _, known := o.names[id]; !known && id != "" {
		o.names[id] = id
		maps.Copy(o.names, o.listNodes())
	}
	return o.names[id]
}

// isBinary reports whether a response, of which part is given, is no text. Most programs name no type.
func isBinary(contentType string, part []byte) bool {
	if maprun.IsJSONType(contentType) || strings.HasPrefix(contentType, "text/") {
		return false
	}
	return bytes.IndexByte(part, 0) >= 0 || !utf8.Valid(part)
}

// printResponse ends text with one newline. It puts JSON on one line, so that lines and inputs correspond. It adds
// nothing to binary data, nor to the empty result of a file, such as one in which grep has found nothing.
func (o *mapOutput) printResponse(line mapLine, body []byte) error {
	if isBinary(line.ContentType, body) || len(body) == 0 && line.Line == 0 {
		_, err := o.stdout.Write(body)
		return err
	}
	body = bytes.TrimSuffix(body, []byte("\n"))
	var compact bytes.Buffer
	if bytes.ContainsRune(body, '\n') && json.Compact(&compact, body) == nil {
		body = compact.Bytes()
	}
	_, _ = o.stdout.Write(body) // the next write returns its error
	return o.stdout.WriteByte('\n')
}

func (o *mapOutput) progress(p client.MapProgress) {
	_ = o.stdout.Flush() // the next write returns its error
	if p.WaitsFor != "" && p.WaitsFor != o.waitsFor {
		o.note("waiting for %s", cell(p.WaitsFor))
	}
	o.waitsFor = p.WaitsFor
	if s := p.Slow; s != nil && o.label(s.Name, s.Number) != o.slow {
		o.slow = o.label(s.Name, s.Number)
		o.note("%s is slow: it has run for %s, and the finished calls took %s on average", o.slow, s.Running.Round(time.Second), estimate(wire.Duration(s.Usual)))
	}
	o.meter.update("%s", progressLine(p, o.opts.Total(), time.Since(o.began)))
}

// progressLine draws the bar. total is 0 while it is unknown. The rate leaves out what had finished earlier.
func progressLine(p client.MapProgress, total int, elapsed time.Duration) string {
	done := p.Succeeded + p.Failed
	parts := []string{fmt.Sprint(done, " done")}
	if total > 0 {
		filled := min(done, total) * mapBarWidth / total
		parts[0] = fmt.Sprintf("[%s%s] %d/%d", strings.Repeat("#", filled), strings.Repeat("-", mapBarWidth-filled), done, total)
	}
	if p.Failed > 0 {
		parts = append(parts, fmt.Sprint(p.Failed, " failed"))
	}
	switch rate := float64(done-p.Earlier) / elapsed.Seconds(); {
	case p.Outage != nil:
		parts = append(parts, "waiting for the cluster")
	case p.WaitsFor != "":
		parts = append(parts, "waiting for "+cell(p.WaitsFor))
	case p.Slow != nil:
		slow := filepath.Base(p.Slow.Name)
		if p.Slow.Number > 0 {
			slow = maprun.Label("", p.Slow.Number)
		}
		parts = append(parts, fmt.Sprint("slow: ", cell(slow), " ", p.Slow.Running.Round(time.Second)))
	case rate > 0 && total > done:
		left := time.Duration(float64(total-done)/rate+1) * time.Second
		parts = append(parts, rateText(rate), left.String()+" left")
	case rate > 0:
		parts = append(parts, rateText(rate))
	}
	if p.Sent >= 1<<20 {
		parts = append(parts, size(p.Sent)+" up")
	}
	if p.Received >= 1<<20 {
		parts = append(parts, size(p.Received)+" down")
	}
	return strings.Join(parts, "  ")
}

func rateText(perSecond float64) string {
	switch {
	case perSecond >= 10:
		return fmt.Sprintf("%.0f/s", perSecond)
	case perSecond >= 1:
		return fmt.Sprintf("%.1f/s", perSecond)
	default:
		return fmt.Sprintf("%.1f/min", 60*perSecond)
	}
}

// end writes the last results, and then the summary to standard error.
func (o *mapOutput) end(run string, p client.MapProgress, complete bool) error {
	o.meter.clear()
	err := o.stdout.Flush()
	o.failures.summarize()
	return errors.Join(err, o.summarize(run, p, complete))
}

func (o *mapOutput) summarize(run string, p client.MapProgress, complete bool) error {
	summary := mapSummary{
		Run: run, Version: o.opts.Version, Succeeded: p.Succeeded, Failed: p.Failed, Earlier: p.Earlier, Cancelled: p.Cancelled, Left: p.Left,
		Took: wire.Duration(time.Since(o.began)), Complete: complete, Nodes: []mapNode{},
	}
	calls := 0
	for id, share := range p.Nodes {
		summary.Nodes = append(summary.Nodes, mapNode{o.nodeName(id), share.Calls, share.Failed, wire.Duration(share.Took)})
		calls += share.Calls
	}
	slices.SortFunc(summary.Nodes, func(a, b mapNode) int { return cmp.Compare(a.Name, b.Name) })
	if o.json() {
		return json.NewEncoder(o.env.Stderr).Encode(summary)
	}
	o.say("%s", summary.sentence())
	if calls == 0 {
		return nil
	}
	t := newTable("NODE", "CALLS", "SHARE", "FAILED", "MEAN TIME")
	for _, n := range summary.Nodes {
		t.row(n.Name, n.Calls, fmt.Sprintf("%.0f%%", 100*float64(n.Calls)/float64(calls)), n.Failed, estimate(n.Took/wire.Duration(n.Calls)))
	}
	return t.write(o.env.Stderr)
}

func (s mapSummary) sentence() string {
	text := fmt.Sprintf("%d succeeded and %d failed in %s, on version %d", s.Succeeded, s.Failed, time.Duration(s.Took).Round(100*time.Millisecond), s.Version)
	if s.Earlier > 0 {
		text += fmt.Sprintf("; %d had finished earlier", s.Earlier)
	}
	if s.Cancelled+s.Left > 0 {
		text += fmt.Sprintf("; of the submitted calls, %d were cancelled and %d may still finish", s.Cancelled, s.Left)
	}
	return text
}

// showMap prints the group of a map, as its command has reported it.
func (s *session) showMap(g *wire.Group) error {
	m := g.Map
	t := newTable("group", g.Group)
	t.row("function", m.Function)
	t.row("status", fmt.Sprintf("%s, as of %s", m.Status, cell(m.Updated)))
	if m.Total > 0 {
		t.row("inputs", m.Total)
	}
	t.row("succeeded", m.Succeeded)
	t.row("failed", m.Failed)
	if m.LastFailure != "" {
		t.row("last failure", m.LastFailure)
	}
	t.row("calls", fmt.Sprintf("%d running, %d waiting", g.Running, g.Waiting))
	if err := t.write(s.env.Stdout); err != nil || m.Failures == nil {
		return err
	}
	inputs, unnamed := newTable("FAILED INPUT", "CALL", "ERROR"), m.Failed
	for _, cause := range m.Failures.Causes {
		for _, in := range cause.Inputs {
			inputs.row(in.Name, in.Call, in.Error)
		}
		if more := cause.Count - len(cause.Inputs); more > 0 {
			inputs.row(fmt.Sprintf("(%d more)", more), "", cause.Cause)
		}
		unnamed -= cause.Count
	}
	if unnamed > 0 {
		inputs.row(fmt.Sprintf("(%d more)", unnamed), "", "other errors")
	}
	if _, err := fmt.Fprintln(s.env.Stdout); err != nil {
		return err
	}
	return inputs.write(s.env.Stdout)
}
