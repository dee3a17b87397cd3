package connector

import "context"

// report implements [Sink.Report].
func (m *Manager) report(f *Feed, part string, err error) {
	if err != nil {
		m.log.Warn().Err(err).Str("feed", f.Name).Str("part", part).Msg("consumer failed")
	}
}

// forget clears the problems of a feed that this node no longer consumes.
func (m *Manager) forget(*Feed) {}

// incident implements [Sink.Incident].
func (m *Manager) incident(_ context.Context, f *Feed, err error) error {
	m.log.Warn().Err(err).Str("feed", f.Name).Msg("events were lost or repeated")
	return nil
}
