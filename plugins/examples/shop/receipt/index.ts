// Writes the receipt for a sale.
import { bucket } from 'covey';

interface Sale {
	id: string;
	item: string;
	count: number;
	cents: number;
	currency: string;
	signature: string;
}

export async function handler(sale: Sale) {
	const text = `${sale.count} x ${sale.item}: ${(sale.cents / 100).toFixed(2)} ${sale.currency}\n${sale.signature}\n`;
	await bucket('documents').put(`receipts/${sale.id}.txt`, text);
}
