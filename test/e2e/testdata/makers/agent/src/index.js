import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js';
import { McpAgent } from 'agents/mcp';
import { z } from 'zod';

// Each session is a Durable Object, which keeps the birds that its client has seen.
export class Diary extends McpAgent {
	server = new McpServer({ name: 'diary', version: '1.0.0' });
	initialState = { birds: [] };

	async init() {
		this.server.registerTool('see', { inputSchema: { bird: z.string() } }, ({ bird }) => {
			this.setState({ birds: [...new Set([...this.state.birds, bird])] });
			return { content: [{ type: 'text', text: `monday has ${this.state.birds}` }] };
		});
	}
}

export default Diary.serve('/mcp');
