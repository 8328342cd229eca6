"""Prints the records of an invented shop, one JSON object in each line. All libraries take their data from these records.

People come from Faker, and the names and texts of products from WordNet. The seed is fixed.
Usage: python3 inputs.py COUNT
"""

import json
import random
import sys
from datetime import datetime, timedelta, timezone
from pathlib import Path

from django.conf import settings
from django.template import Context, Engine
from faker import Faker

SEED = 1
WORDNET = Path("/usr/share/wordnet")
BEGINNING = datetime(2026, 3, 1, tzinfo=timezone.utc)
LOCALES = {"en_US": 5, "en_GB": 2, "de_DE": 2, "fr_FR": 1, "es_ES": 1}
FRAGMENTS = ["product.html", "reviews.html", "order.html"]

Record = dict[str, object]


def read_wordnet(part: str) -> list[tuple[str, str]]:
    """The first word and the gloss of each entry. The lines of the licence begin with a space."""
    lines = (line for line in (WORDNET / f"data.{part}").read_text().splitlines() if not line.startswith(" "))
    return [(line.split()[4].replace("_", " "), line.partition("| ")[2].strip()) for line in lines]


class Shop:
    def __init__(self) -> None:
        Faker.seed(SEED)
        self.rng = random.Random(SEED)
        self.fakers = {locale: Faker(locale, use_weighting=False) for locale in LOCALES}
        self.nouns = read_wordnet("noun")
        self.glosses = [gloss for part in ("noun", "verb", "adj") for _, gloss in read_wordnet(part)]
        self.engine = Engine(dirs=[Path(__file__).with_name("templates")])

    def record(self, number: int) -> Record:
        time = BEGINNING + timedelta(seconds=3 * number + self.rng.uniform(0, 3))
        user = self.user()
        record = {
            "user": user,
            "order": self.order(number, user, time),
            "product": self.product(),
            "reviews": [self.review() for _ in range(self.rng.randint(2, 4))],
            "time": int(time.timestamp()),
            "token": self.rng.randbytes(32).hex(),
        }
        template = self.engine.get_template(self.rng.choice(FRAGMENTS))
        record["html"] = template.render(Context(record, use_l10n=False))
        return record

    def user(self) -> Record:
        [locale] = self.rng.choices(list(LOCALES), list(LOCALES.values()))
        faker = self.fakers[locale]
        return {
            "id": self.rng.randrange(1, 5_000_000),
            "name": faker.name(),
            "email": faker.free_email(),
            "locale": locale,
            "street": faker.street_address(),
            "city": faker.city(),
            "postcode": faker.postcode(),
            "ip": ".".join(str(self.rng.randrange(1, 224)) for _ in range(4)),
        }

    def product(self) -> Record:
        index = self.rng.randrange(len(self.nouns))
        name, description = self.nouns[index]
        return {
            "id": index,
            "sku": f"SKU-{index:06}",
            "name": name,
            "description": description,
            "price": self.rng.randrange(199, 25_000) / 100,
            "image": self.rng.randbytes(10).hex(),
            "stock": self.rng.randrange(200),
        }

    def review(self) -> Record:
        return {
            "id": self.rng.randrange(10_000_000),
            "author": self.fakers["en_US"].name(),
            "stars": self.rng.randint(1, 5),
            "date": (BEGINNING - timedelta(days=self.rng.randrange(900))).date().isoformat(),
            "text": self.rng.choice(self.glosses),
        }

    def order(self, number: int, user: Record, time: datetime) -> Record:
        products = [self.product() for _ in range(self.rng.randint(1, 4))]
        items = [
            {"sku": one["sku"], "name": one["name"], "quantity": self.rng.randint(1, 3), "price": one["price"]}
            for one in products
        ]
        return {
            "id": 1_000_000 + number,
            "created_at": time.isoformat(timespec="milliseconds"),
            "status": self.rng.choice(["pending", "paid", "shipped", "delivered", "cancelled"]),
            "customer": {field: user[field] for field in ("id", "name", "email")},
            "address": {field: user[field] for field in ("street", "city", "postcode")},
            "items": items,
            "total": round(sum(item["quantity"] * item["price"] for item in items), 2),
            "payment": f"pi_{self.rng.randbytes(12).hex()}",
        }


def main() -> None:
    settings.configure(USE_I18N=False)
    shop = Shop()
    for number in range(int(sys.argv[1])):
        print(json.dumps(shop.record(number)))


if __name__ == "__main__":
    main()
