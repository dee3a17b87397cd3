package command

import (
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/covey-dev/covey/internal/printable"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// A pipeline must fail if any of its stages does, but Debian's /bin/sh has no pipefail. A shell that has it also fails
// `zcat big.gz | head`, whose first stage ends by SIGPIPE, and does not say which stage has failed. So each pipeline
// of the line becomes a shell function, in which every stage reports its status on a spare descriptor.

// envStages names the file in which the line records the status of each stage of its latest pipeline.
const envStages = "COVEY_STAGES"

// pipelinePrelude precedes the functions. _covey_report takes a status, the stage's number, and a status to forgive.
//
// Programs such as Python and curl ignore SIGPIPE, and fail instead. So a stage that may have stopped reading early calls
// _covey_unread with the number of the stage before it. If that has further output, its status does not matter.
const pipelinePrelude = `_covey_return() { return "$1"; }
_covey_report() { if [ "$1" = "$3" ]; then echo "_covey_stage_$2=0"; else echo "_covey_stage_$2=$1"; fi; }
_covey_unread() { case $(LC_ALL=C dd bs=1 count=1 2>&1 >/dev/null) in 1+0*) echo "_covey_unread_$1=1";; esac; }
`

// readsPart matches the programs that may succeed without reading all of their input.
var readsPart = regexp.MustCompile(`^(head|read|sed|rg|.*grep|.*awk)$`)

const (
	statusBrokenPipe = 128 + 13
	// statusKilled is assumed for a stage that ends without a report.
	statusKilled = 128 + 9
)

// pipefailLine is a line of shell whose pipelines fail with their last stage that does.
type pipefailLine struct {
	script string
	stages []stage // by number
}

// stage is one command of a pipeline.
type stage struct {
	text    string
	program string // "" unless it is a simple command
}

// withPipefail rewrites a line for a shell, which is a path or a name. A line without pipelines stays as it is.
func withPipefail(shell, line string) (*pipefailLine, error) {
	file, err := parseShell(shell, line)
	if err != nil {
		return nil, err
	}
	unchecked := uncheckedPipelines(file)
	var pipelines []*syntax.Stmt
	var stages [][]*syntax.Stmt
	out := &pipefailLine{script: line}
	spare := []string{"3", "4", "5", "6", "7", "8", "9"}
	inner := map[*syntax.Stmt]bool{} // the parser nests a pipeline of three stages
	for node := range syntax.Preorder(file) {
		switch node := node.(type) {
		case *syntax.Redirect:
			spare = slices.DeleteFunc(spare, func(fd string) bool { return node.N != nil && node.N.Value == fd || node.Word.Lit() == fd })
		case *syntax.Stmt:
			if isPipe(node) && !inner[node] {
				pipelines = append(pipelines, node)
				stages = append(stages, stagesOf(node, inner))
			}
		}
	}
	if pipelines == nil {
		return out, nil
	}
	if len(spare) < 2 {
		return nil, fmt.Errorf("a line with a pipeline must leave two of the descriptors 3 to 9 unused")
	}
	first := make([]int, len(pipelines))
	for i := range pipelines {
		first[i] = len(out.stages)
		for _, s := range stages[i] {
			out.stages = append(out.stages, describeStage(s))
		}
	}
	var script strings.Builder
	script.WriteString(pipelinePrelude)
	for i, p := range slices.Backward(pipelines) { // a pipeline inside a stage comes first
		name := "_covey_pipeline_" + strconv.Itoa(i)
		script.WriteString(pipelineFunction(name, stages[i], first[i], unchecked[p], spare[len(spare)-2], spare[len(spare)-1]))
		p.Cmd = &syntax.CallExpr{Args: []*syntax.Word{literal(name), literal(`"$@"`)}}
	}
	out.script = script.String() + printShell(file)
	return out, nil
}

// parseShell also takes Bash's syntax for sh, which is Bash on some systems.
func parseShell(shell, line string) (*syntax.File, error) {
	if path.Base(shell) != "bash" {
		if file, err := syntax.NewParser(syntax.Variant(syntax.LangPOSIX)).Parse(strings.NewReader(line), ""); err == nil {
			return file, nil
		}
	}
	return syntax.NewParser().Parse(strings.NewReader(line), "")
}

func printShell(node syntax.Node) string {
	var text strings.Builder
	_ = syntax.NewPrinter().Print(&text, node) // a Builder takes everything
	return text.String()
}

func literal(text string) *syntax.Word {
	return &syntax.Word{Parts: []syntax.WordPart{&syntax.Lit{Value: text}}}
}

func isPipe(s *syntax.Stmt) bool {
	b, ok := s.Cmd.(*syntax.BinaryCmd)
	return ok && (b.Op == syntax.Pipe || b.Op == syntax.PipeAll)
}

// stagesOf flattens a pipeline, and adds the statements that only join its stages to inner.
func stagesOf(s *syntax.Stmt, inner map[*syntax.Stmt]bool) []*syntax.Stmt {
	if !isPipe(s) {
		return []*syntax.Stmt{s}
	}
	inner[s] = true
	pipe := s.Cmd.(*syntax.BinaryCmd)
	left := stagesOf(pipe.X, inner)
	if last := left[len(left)-1]; pipe.Op == syntax.PipeAll {
		last.Redirs = append(last.Redirs, &syntax.Redirect{Op: syntax.DplOut, N: &syntax.Lit{Value: "2"}, Word: literal("1")})
	}
	return append(left, stagesOf(pipe.Y, inner)...)
}

func describeStage(s *syntax.Stmt) stage {
	out := stage{text: printable.Text(strings.Join(strings.Fields(printShell(s)), " "), 200)}
	if call, ok := s.Cmd.(*syntax.CallExpr); ok && len(call.Args) > 0 {
		out.program = path.Base(call.Args[0].Lit())
	}
	return out
}

// pipelineFunction returns a function that runs the stages, whose numbers begin at first. Their reports are
// assignments, which the function collects from the descriptor reports, while stdout keeps its own standard output.
// A trap sends each report, because a stage may end with exit or exec, or under `set -e`.
func pipelineFunction(name string, stages []*syntax.Stmt, first int, unchecked bool, reports, stdout string) string {
	var commands, unreported []string
	status, record := "0", ":"
	for i, s := range stages {
		n := first + i
		forgiven := statusBrokenPipe
		if i == len(stages)-1 {
			forgiven = 0
			if unchecked { // status covers the earlier stages
				record = fmt.Sprintf(`[ "$((%s))" = 0 ] || echo "$1" >"$%s%s"`, status, envStages, uncheckedSuffix)
			}
		}
		commands = append(commands, fmt.Sprintf("(trap '{ set -- \"$?\"; _covey_report \"$1\" %d %d; %s; } >&%s' EXIT; "+
			"(_covey_return \"$_covey_before\" && :\n%s\n) %[4]s>&- %[6]s>&-; exit)", n, forgiven, unreadCheck(stages[:i+1], n), reports, printShell(s), stdout))
		unreported = append(unreported, fmt.Sprintf("_covey_stage_%d=%d _covey_unread_%[1]d=0", n, statusKilled))
		status = fmt.Sprintf("_covey_stage_%d && !_covey_unread_%[1]d ? _covey_stage_%[1]d : (%s)", n, status)
	}
	return fmt.Sprintf(`%s() {
_covey_before=$?
{ set -- "$( { %s >&%s; } %s>&1 )"; } %[3]s>&1
eval "%[5]s; $1"
echo "$1" >"${%[6]s:-/dev/null}" || :
[ -z "${%[6]s-}" ] || %[8]s
return "$((%[7]s))"
}
`, name, strings.Join(commands, " | "), stdout, reports, strings.Join(unreported, " "), envStages, status, record)
}

// unreadCheck returns what the last of these stages, whose number is n, runs at its end. $1 is its status.
func unreadCheck(stages []*syntax.Stmt, n int) string {
	last := len(stages) - 1
	switch {
	case last == 0 || describeStage(stages[last-1]).program == "tail": // with -f, it ends only once the pipe is closed
		return ":"
	case readsPart.MatchString(describeStage(stages[last]).program):
		return fmt.Sprint("_covey_unread ", n-1)
	}
	return fmt.Sprint(`[ "$1" = 0 ] || _covey_unread `, n-1)
}

// uncheckedStatus returns the status of a failed pipeline that the line has not checked, or 0.
func (l *pipefailLine) uncheckedStatus(record string) int {
	_, status := l.failures(record + uncheckedSuffix)
	return status
}

// blame names the stages that have failed in an unchecked pipeline or else the latest one, if the call has failed with its status.
func (l *pipefailLine) blame(failure *covey.Error, record string) {
	for _, file := range []string{record + uncheckedSuffix, record} {
		if notes, status := l.failures(file); status != 0 && status == failure.ExitCode {
			failure.Message += "; " + strings.Join(notes, "; ")
			return
		}
	}
}

// failures describes the failed stages in a file of reports, and returns the status of the last.
func (l *pipefailLine) failures(record string) (notes []string, last int) {
	text, _ := os.ReadFile(record) // it is missing if no such pipeline has run
	statuses := map[int]int{}
	for report := range strings.Lines(string(text)) {
		var n, status int
		if _, err := fmt.Sscanf(report, "_covey_stage_%d=%d", &n, &status); err == nil && status != 0 {
			statuses[n] = status
		}
	}
	for n, s := range l.stages {
		if status := statuses[n]; status != 0 && !strings.Contains(string(text), fmt.Sprintf("_covey_unread_%d=", n)) {
			notes = append(notes, s.explain(status))
			last = status
		}
	}
	return notes, last
}

func (s stage) explain(status int) string {
	note := fmt.Sprintf("the pipeline's stage `%s` exited with %d", s.text, status)
	if status == 1 && (strings.HasSuffix(s.program, "grep") || s.program == "rg") {
		note += fmt.Sprintf(", as it does if it finds nothing; to allow that, write `{ %s || [ $? = 1 ]; }`", s.text)
	}
	return note
}
