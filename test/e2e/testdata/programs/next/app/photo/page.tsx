// The starter has only SVG images, which Next.js does not optimize.
import Image from "next/image";

export default function Photo() {
  return <Image src="/photo.png" alt="a photo" width={64} height={64} />;
}
