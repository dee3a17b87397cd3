package stdio

import "github.com/covey-dev/covey/plugins/frame"

// The variables in which the node passes [Options] to a runtime. Users cannot set them.
const (
	EnvInitRun      = "COVEY_INIT_RUN"
	EnvStreamOutput = "COVEY_STREAM_OUTPUT"
	EnvOutputType   = "COVEY_OUTPUT_TYPE"
	EnvPipefail     = "COVEY_PIPEFAIL"
)

// Options are the settings of a function whose program runs once for each call.
type Options struct {
	// InitRun runs the program before the first call, with EnvInitRun set and no input. A non-zero exit fails the start.
	InitRun bool
	// StreamOutput streams the output, with no size limit.
	StreamOutput bool
	// OutputType is the content type of the output, or empty.
	OutputType string
	// Pipefail makes a failed stage fail its pipeline, in a line of shell.
	Pipefail bool
}

// Variables returns the options that are set.
func (o Options) Variables() (env frame.Attributes) {
	if o.InitRun {
		env = append(env, frame.Attribute{Name: EnvInitRun, Value: "1"})
	}
	if o.StreamOutput {
		env = append(env, frame.Attribute{Name: EnvStreamOutput, Value: "1"})
	}
	if o.OutputType != "" {
		env = append(env, frame.Attribute{Name: EnvOutputType, Value: o.OutputType})
	}
	if o.Pipefail {
		env = append(env, frame.Attribute{Name: EnvPipefail, Value: "1"})
	}
	return env
}
