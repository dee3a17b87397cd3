package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const mapBarWidth = 20

// mapOutput writes the results, the progress and the summary of `covey map`.
type mapOutput struct {
	*printer
	source *mapSource
	names  map[string]string // of nodes, by ID
	// listNodes returns the names of the present nodes.
	listNodes func() map[string]string
	// waitsFor is that of the last progress.
	waitsFor string
	stdout   *bufio.Writer
	meter    *meter
	began    time.Time
	version  uint64
}

// mapLine is what `covey map -o json` prints for an input. A success has one of Result, Text, Base64 and Output.
type mapLine struct {
	Line     uint32          `json:"line,omitempty"`
	File     string          `json:"file,omitempty"`
	Status   string          `json:"status"`
	Result   json.RawMessage `json:"result,omitempty"`
	Text     *string         `json:"text,omitempty"`
	Base64   []byte          `json:"base64,omitempty"`
	Output   string          `json:"output,omitempty"`
	Error    string          `json:"error,omitempty"`
	ID       string          `json:"id,omitempty"`
	Version  uint64          `json:"version"`
	Node     string          `json:"node,omitempty"`
	Attempts uint32          `json:"attempts,omitempty"`
	Took     wire.Duration   `json:"took_ms,omitempty"`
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
	Nodes     []mapNode     `json:"nodes"`
}

type mapNode struct {
	Name   string        `json:"name"`
	Calls  int           `json:"calls"`
	Failed int           `json:"failed"`
	Took   wire.Duration `json:"took_ms"`
}

func newMapOutput(p *printer, source *mapSource, listNodes func() map[string]string) *mapOutput {
	o := &mapOutput{printer: p, source: source, names: listNodes(), listNodes: listNodes, stdout: bufio.NewWriter(p.env.Stdout), meter: p.meter(), began: time.Now()}
	if terminal(p.env.Stderr) { // also with -o json, whose results usually go to a file
		o.meter.to.Terminal = unescaped(p.env.Stderr)
	}
	return o
}

// begin names the run at once, because a command that is killed cannot do that later.
func (o *mapOutput) begin(opts client.MapOptions) {
	o.version = opts.Version
	if o.source.resume == "" {
		o.say("to continue this run after an interruption, add --resume %s", opts.Run)
	}
}

func (o *mapOutput) result(r client.MapResult) error {
	if r.Err != nil || terminal(o.env.Stdout) {
		o.meter.clear()
		defer o.stdout.Flush() // the next write returns its error
	}
	line := mapLine{Line: r.Number, File: r.Name, Status: wire.InvocationSucceeded, Version: o.version}
	if r.Call != nil {
		line.ID = r.Call.ID
		line.Node = o.nodeName(r.Call.Node)
		line.Attempts = r.Call.Attempts
		line.Took = r.Call.Took
	}
	switch {
	case r.Err != nil:
		line.Status = wire.InvocationFailed
		line.Error = r.Err.Error()
		o.sayFailure(line)
		if o.source.folder == nil {
			break
		}
		if err := o.source.folder.discard(r); err != nil {
			return fmt.Errorf("remove an outdated result: %w", err)
		}
	case o.source.folder != nil:
		var err error
		if line.Output, err = o.source.folder.save(r); err != nil {
			return fmt.Errorf("write a result: %w", err)
		}
	case !o.json():
		return o.printResponse(r.Body)
	case json.Valid(r.Body) && utf8.Valid(r.Body):
		line.Result = r.Body
	case utf8.Valid(r.Body):
		line.Text = new(string(r.Body))
	default:
		line.Base64 = r.Body
	}
	if !o.json() {
		return nil
	}
	e := json.NewEncoder(o.stdout)
	e.SetEscapeHTML(false)
	return e.Encode(line)
}

// nodeName returns a node's name, or else its ID. It asks the cluster once about a node that has joined during the run.
func (o *mapOutput) nodeName(id string) string {
	if _, known := o.names[id]; !known && id != "" {
		o.names[id] = id
		maps.Copy(o.names, o.listNodes())
	}
	return o.names[id]
}

func (o *mapOutput) sayFailure(line mapLine) {
	input := cell(cmp.Or(line.File, fmt.Sprint("line ", line.Line)))
	if line.ID == "" {
		o.say("%s: %s", input, cell(line.Error))
		return
	}
	o.say("%s: %s (call %s)", input, cell(strings.TrimSpace(line.Error)), line.ID)
}

// printResponse ends a response with one newline. It puts JSON on one line, so that lines and inputs correspond.
func (o *mapOutput) printResponse(body []byte) error {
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
		o.meter.clear()
		o.say("waiting for %s", cell(p.WaitsFor))
	}
	o.waitsFor = p.WaitsFor
	o.meter.update("%s", progressLine(o.withSkipped(p), int(o.source.total.Load()), time.Since(o.began)))
}

// withSkipped adds the inputs whose results were already in the folder.
func (o *mapOutput) withSkipped(p client.MapProgress) client.MapProgress {
	skipped := int(o.source.skipped.Load())
	p.Succeeded += skipped
	p.Earlier += skipped
	return p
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
	case rate > 0 && total > done:
		left := time.Duration(float64(total-done)/rate+1) * time.Second
		parts = append(parts, rateText(rate), left.String()+" left")
	case rate > 0:
		parts = append(parts, rateText(rate))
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
func (o *mapOutput) end(run string, p client.MapProgress) error {
	o.meter.clear()
	return errors.Join(o.stdout.Flush(), o.summarize(run, o.withSkipped(p)))
}

func (o *mapOutput) summarize(run string, p client.MapProgress) error {
	summary := mapSummary{
		Run: run, Version: o.version, Succeeded: p.Succeeded, Failed: p.Failed, Earlier: p.Earlier, Cancelled: p.Cancelled, Left: p.Left,
		Took: wire.Duration(time.Since(o.began)), Nodes: []mapNode{},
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
		text += fmt.Sprintf("; %d cancelled, %d left to finish", s.Cancelled, s.Left)
	}
	return text
}
