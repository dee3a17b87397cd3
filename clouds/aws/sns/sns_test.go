package sns

import (
	"fmt"
	"slices"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/auth"
)

func TestListTopicsPagesThroughTheCallersApp(t *testing.T) {
	t.Parallel()
	c := statetest.New(t)
	c.Source(&clusterpb.Source{Kind: "topic", App: "other", Name: "foreign"})
	c.Source(&clusterpb.Source{Kind: "bus", App: "shop", Name: "bus"})
	var want []topic
	for i := range topicsPerPage + 1 {
		name := fmt.Sprintf("t%03d", i)
		c.Source(&clusterpb.Source{Kind: "topic", App: "shop", Name: name})
		want = append(want, topic{TopicARN: "arn:aws:sns:us-east-1:000000000000:" + name})
	}
	s, guard := service{view: c.View}, &auth.Guard{View: c.View}
	r := &aws.Request{Caller: guard.Principal(auth.Caller{Version: state.VersionKey{App: "shop", Function: "f", Number: 1}})}

	first, err := s.listTopics(t.Context(), r, new(listTopicsInput))
	if err != nil || !slices.Equal(first.Topics, want[:topicsPerPage]) {
		t.Fatalf("the first page is %v, %v", first, err)
	}
	last, err := s.listTopics(t.Context(), r, &listTopicsInput{NextToken: first.NextToken})
	if err != nil || !slices.Equal(last.Topics, want[topicsPerPage:]) || last.NextToken != "" {
		t.Errorf("the last page is %v, %v", last, err)
	}
	if out, err := s.listTopics(t.Context(), new(aws.Request), new(listTopicsInput)); err == nil {
		t.Errorf("a caller without a scope got %v", out)
	}
}
