import { getCloudflareContext } from '@opennextjs/cloudflare';

export const dynamic = 'force-dynamic';

export default function Page() {
	return <p>{`monday has ${getCloudflareContext().env.BIRD}`}</p>;
}
