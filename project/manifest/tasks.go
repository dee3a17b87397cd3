package manifest

import (
	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/client/wire"
)

// taskSettings reads the settings of a task, and returns the values of the nested keys too.
func (p *parser) taskSettings(n *yaml.Node, what string, nested ...string) (wire.TaskSettings, values) {
	t := new(clusterpb.Task)
	found, _ := p.section(n, what, appconfig.Task(t), nested...)
	return appconfig.TaskSettings(t), found
}

// task reads the overrides and the triggers of a task.
func (p *parser) task(key, value *yaml.Node) {
	if err := checkName(key.Value); err != nil {
		p.bad(key, "tasks: %v", err)
		return
	}
	settings, found := p.taskSettings(value, "task "+key.Value, "triggers")
	p.m.Tasks[key.Value] = settings
	if found["triggers"] == nil {
		return
	}
	if p.m.Triggers == nil {
		p.m.Triggers = map[string]wire.TriggerSpec{}
	}
	p.mapping(found["triggers"], "triggers", func(name, definition *yaml.Node) {
		if _, taken := p.m.Triggers[name.Value]; taken {
			p.bad(name, "task %s has a trigger %s, but that name is taken; the triggers of an app need different names", key.Value, name.Value)
			return
		}
		p.trigger(name, definition, nil)
		if t, ok := p.m.Triggers[name.Value]; ok {
			t.Function = key.Value + t.Function
			p.m.Triggers[name.Value] = t
		}
	})
}
