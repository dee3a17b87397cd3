import { env } from 'cloudflare:workers';

export const loader = () => env.DB.prepare('SELECT group_concat(name) AS names FROM birds').first();

export async function action({ request }) {
	const form = await request.formData();
	await env.DB.prepare('INSERT INTO birds VALUES (?)').bind(form.get('name')).run();
}

export default function Home({ loaderData }) {
	return <p>{`monday has ${loaderData.names}`}</p>;
}
