package wire

import (
	"reflect"
	"testing"
)

func TestFieldsSurviveTheHeader(t *testing.T) {
	t.Parallel()
	known := FieldsOf(&AdvisoryPolicy{})
	const want = "AdvisoryException=id,reason,expires;AdvisoryPolicy=fail_on,exceptions"
	if known.String() != want || !reflect.DeepEqual(ParseFields(want), known) {
		t.Errorf("got %q and %v", known, ParseFields(want))
	}
}

func TestKeepUnknown(t *testing.T) {
	t.Parallel()
	windows := func(all ...Provision) FunctionSpec { return FunctionSpec{Provisioned: all} }
	image := func(i Image) FunctionSpec { return FunctionSpec{Artifacts: []Artifact{{Image: &i}}} }
	for _, c := range []struct {
		name, header     string
		in, stored, want FunctionSpec
	}{
		{name: "no header replaces everything", stored: FunctionSpec{Rate: 1}},
		{
			name: "only known fields are removed", header: "FunctionSpec=rate",
			stored: FunctionSpec{Rate: 1, Burst: 2}, want: FunctionSpec{Burst: 2},
		},
		{
			name: "a value in the request wins", header: "FunctionSpec=rate",
			in: FunctionSpec{Burst: 3}, stored: FunctionSpec{Burst: 2}, want: FunctionSpec{Burst: 3},
		},
		{
			name: "unchanged elements keep theirs", header: "FunctionSpec=provisioned;Provision=count",
			in:     windows(Provision{Count: 9}, Provision{Count: 1}, Provision{Count: 1}),
			stored: windows(Provision{Count: 1, Days: "mon"}, Provision{Count: 1, Days: "tue"}, Provision{Count: 2, Days: "wed"}),
			want:   windows(Provision{Count: 9}, Provision{Count: 1, Days: "mon"}, Provision{Count: 1, Days: "tue"}),
		},
		{
			name: "behind a pointer", header: "FunctionSpec=artifacts;Artifact=image;Image=layers",
			in: image(Image{}), stored: image(Image{Reference: "r"}), want: image(Image{Reference: "r"}),
		},
	} {
		app := func(f FunctionSpec) AppSpec {
			return AppSpec{Functions: map[string]AppFunction{"f": {FunctionSpec: f}}}
		}
		got := app(c.in)
		KeepUnknown(ParseFields("AppSpec=functions;AppFunction=version;"+c.header), &got, app(c.stored))
		if !reflect.DeepEqual(got, app(c.want)) {
			t.Errorf("%s: got %+v", c.name, got.Functions)
		}
	}
}
