// An authorizer that applies the statements in POLICY, which come from an API's resource policy.
// It admits a request that matches an Allow and no Deny.
import { BlockList, isIP } from 'node:net';

const statements = JSON.parse(process.env.POLICY).map((s) => ({ ...s, from: networks(s.from), notFrom: networks(s.notFrom) }));
const testsAddresses = statements.some((s) => s.from || s.notFrom);
// API Gateway never sees these addresses. Here they may be those of a proxy, behind which anyone could hide.
const internal = networks(['10.0.0.0/8', '100.64.0.0/10', '127.0.0.0/8', '169.254.0.0/16', '172.16.0.0/12', '192.168.0.0/16', '::1/128', 'fc00::/7', 'fe80::/10']);

export async function handler(event) {
	const address = event.requestContext.identity.sourceIp;
	if (testsAddresses && (!isIP(address) || contains(internal, address))) {
		console.log(`refused the private address ${address}; if it is that of a proxy, start the nodes with --trusted-proxies`);
		return { isAuthorized: false };
	}
	const effects = statements.filter((s) => matches(s, address, Date.now())).map((s) => s.effect);
	return { isAuthorized: effects.includes('Allow') && !effects.includes('Deny') };
}

function matches(s, address, now) {
	if (s.from && !contains(s.from, address)) return false;
	if (s.notFrom && contains(s.notFrom, address)) return false;
	if (s.after && now <= Date.parse(s.after)) return false;
	if (s.before && now >= Date.parse(s.before)) return false;
	return true;
}

// networks keeps a list for each family, because in a common list an IPv6 network would match IPv4 addresses too.
function networks(prefixes) {
	if (!prefixes) return undefined;
	const lists = { ipv4: new BlockList(), ipv6: new BlockList() };
	for (const [address, bits] of prefixes.map((prefix) => prefix.split('/'))) {
		lists[family(address)].addSubnet(address, Number(bits), family(address));
	}
	return lists;
}

function contains(lists, address) {
	return lists[family(address)].check(address, family(address));
}

function family(address) {
	return `ipv${isIP(address)}`;
}
