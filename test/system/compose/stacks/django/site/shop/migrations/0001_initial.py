from django.db import migrations, models


class Migration(migrations.Migration):
    operations = [migrations.CreateModel("Item", [("id", models.TextField(primary_key=True, serialize=False))])]
